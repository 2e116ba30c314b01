/* SPDX-License-Identifier: Apache-2.0 */
/* Serves the status page at /ui/, which shows the cluster in a browser. The build embeds the page's files (src/http/ui)
 * into the program. The page uses the same API as other clients. Its Content-Security-Policy forbids loading anything
 * from other servers. */
#include <inttypes.h>
#include <stdio.h>

#include "base/hash.h"
#include "http/cluster/handlers.h"
#include "http/request/reply.h"
#include "ui_files.h" /* made from src/http/ui */

static const struct ui_file {
    const char *name;
    struct bytes content;
    enum media media;
} files[] = {
    {"", {ui_index_html, sizeof(ui_index_html)}, MEDIA_HTML},
    {"app.css", {ui_app_css, sizeof(ui_app_css)}, MEDIA_CSS},
    {"app.js", {ui_app_js, sizeof(ui_app_js)}, MEDIA_SCRIPT},
    {"icon.svg", {ui_icon_svg, sizeof(ui_icon_svg)}, MEDIA_SVG},
};

static const char content_policy[] =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

static void send_file(struct request *req, const struct ui_file *file)
{
    reply_header(req, "Content-Security-Policy", content_policy);
    reply_header(req, "Referrer-Policy", "no-referrer");
    reply_static(req, file->media, file->content);
}

/* GET / and /ui/: replies with the page itself, which is the first of the files. */
void ui_run(struct request *req)
{
    send_file(req, &files[0]);
}

/* GET /ui/{file} */
void ui_file_run(struct request *req)
{
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        if (bytes_is_equal(req->name, bytes_of_string(files[i].name))) {
            send_file(req, &files[i]);
            return;
        }
    }

    struct why why;
    why_set(&why, ERR_NOT_FOUND, "unknown file; the status page is at /ui/");
    reply_problem(req, ERR_NOT_FOUND, &why);
}
