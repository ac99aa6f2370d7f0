"""Compares the manual with the samples on stdin. Each line has a printed `value`, and the `objects` that describe it.

Every sample must have all of its fields that lack a `*`. A field with a `*` must be in at least one sample.
"""

import json
import sys

from pages import ANY_FIELDS, OBJECTS, Field

ASSERTED_IN_SERVICES_TESTS = {
    "container-or-pod.container",  # compose.rs
    "container-or-pod.pod",  # pods.sh
    "quorum.deadlock",  # kubernetes.sh
}
REQUEST_SECTIONS = ("requests", "injection-options")

printed = set()
problems = set()


def check_object(documented, value, path):
    children = documented.all_children()
    if ANY_FIELDS in children:
        printed.add(children[ANY_FIELDS].path)
        return

    for name in value.keys() - children.keys():
        problems.add(f"{path}.{name} is printed, but not documented")
    for name, child in children.items():
        if name in value:
            check_field(child, value[name], f"{path}.{name}")
        elif "*" not in child.marks:
            problems.add(f"{path}.{name} is absent, but has no *")


def check_field(documented, value, path):
    printed.add(documented.path)
    if value is None:
        if "?" not in documented.marks:
            problems.add(f"{path} is null, but has no ?")
        return

    is_list = isinstance(value, list)
    if is_list != ("[]" in documented.marks):
        problems.add(f"{path} must have [] exactly if it is a list")
    for item in value if is_list else [value]:
        if isinstance(item, dict):
            check_object(documented, item, path)
        elif documented.all_children():
            problems.add(f"{path} is not an object")
        printed.update(f"{documented.path}: {link}" for link in documented.links)


def check_all_were_printed():
    expected = set()
    for name, documented in OBJECTS.items():
        if name.startswith(REQUEST_SECTIONS):
            continue
        for field in documented.descendants():
            expected.add(field.path)
            expected.update(f"{field.path}: {link}" for link in field.links)

    for path in expected - printed - ASSERTED_IN_SERVICES_TESTS:
        problems.add(f"{path} is documented, but no run printed it")
    for path in ASSERTED_IN_SERVICES_TESTS - expected:
        problems.add(f"{path} is not documented")


for line in sys.stdin:
    sample = json.loads(line)
    title = sample["objects"][-1]
    if title in OBJECTS:
        check_object(Field(title, links=sample["objects"]), sample["value"], title)
    else:
        problems.add(f"{title} is printed, but not documented")

check_all_were_printed()
if problems:
    sys.exit("\n".join(sorted(problems)))
