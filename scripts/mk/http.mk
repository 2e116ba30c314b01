# SPDX-License-Identifier: Apache-2.0
# Converts api/openapi.yaml to the JSON that lethed serves. The tool is built without the flags of the
# product, because it runs during the build.

$(PLAIN)/tools/openapi-json: scripts/tools/openapi-json.c
	@mkdir -p $(@D)
	$(say) HOSTCC $<
	$(Q)$(CC_FOR_BUILD) -std=gnu11 -O1 -Wall -Wextra $(CPPFLAGS_FOR_BUILD) $(CFLAGS_FOR_BUILD) $(LDFLAGS_FOR_BUILD) -o $@ $< \
	    $$($(PKG_CONFIG_FOR_BUILD) --cflags --libs yaml-0.1)

$(PLAIN)/gen/openapi_json.h: api/openapi.yaml $(PLAIN)/tools/openapi-json
	@mkdir -p $(@D)
	$(say) GEN $@
	$(Q)$(PLAIN)/tools/openapi-json < $< > $@

# A source that has a mutant is compiled from its copy in `mutated`, and needs the generated headers there too.
OBJECT_FOLDERS := $(BUILD) $(BUILD)/mutated $(PLAIN)
$(addsuffix /src/http/cluster/health.o,$(OBJECT_FOLDERS)) $(PLAIN)/tests/unit/http/test_routes.o: $(PLAIN)/gen/openapi_json.h

# Embeds the status page.
UI_FILES := $(addprefix src/http/ui/,index.html app.css app.js icon.svg)
$(PLAIN)/gen/ui_files.h: $(UI_FILES) scripts/tools/embed
	@mkdir -p $(@D)
	$(say) GEN $@
	$(Q)scripts/tools/embed ui $(UI_FILES) > $@

$(addsuffix /src/http/cluster/status_page.o,$(OBJECT_FOLDERS)): $(PLAIN)/gen/ui_files.h
