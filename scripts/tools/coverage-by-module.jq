# SPDX-License-Identifier: Apache-2.0
# Adds up the files of gcovr's --json-summary: one line for each folder of src and cmd, with its subfolders.
def line($name):
    (map(.line_covered) | add) as $reached
    | (map(.line_total) | add) as $all
    | "\($name): \($reached) of \($all) lines with code are reached, \(1000 * $reached / $all | floor / 10) %";

def module_name: .filename | split("/")[:2] | join("/");

.files | (group_by(module_name)[] | line(.[0] | module_name)), line("all")
