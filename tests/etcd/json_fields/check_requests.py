"""Compares the requests in docs/json.md with those that a session accepts, by the errors for invalid requests."""

import json
import re
import subprocess
import sys

from pages import OBJECTS

# One playdead sends these to another.
INTERNAL_FIELDS = {"heal": {"all", "among_others"}, "probe": {"request", "user-timeout", "keepalive", "brief"}}
# No field but `id` takes a fraction.
WRONG_VALUE = 0.5

problems = []


def reply_to(path, name):
    """Sends one field. `path` is the request, followed by the fields in which this one is nested."""
    fields = {name: WRONG_VALUE}
    for parent in reversed(path[1:]):
        fields = {parent: fields}
    request = json.dumps({"do": path[0]} | fields)
    return subprocess.check_output(["playdead", "session"], input=request + "\n", text=True)


def check_fields(path, documented):
    title = ".".join(path)
    reply_to_unknown = reply_to(path, "no-such-field")
    if "unknown variant" in reply_to_unknown:
        problems.append(f"{title} is documented, but not accepted")

    # The error lists the expected fields, except those that the session removes before it parses the rest.
    expected = re.findall("`([^`]+)`", reply_to_unknown.partition("expected")[2])
    for name in set(expected) - documented.keys() - INTERNAL_FIELDS.get(title, set()):
        problems.append(f"{title}.{name} is accepted, but not documented")

    for name, field in documented.items():
        if reply_to(path, name) == reply_to_unknown.replace("no-such-field", name):
            problems.append(f"{title}.{name} is documented, but not accepted")
        if field.children:
            check_fields([*path, name], field.children)


assert "expected `name`" in reply_to(["counters"], "no-such-field"), "errors no longer list the expected fields"
check_fields(["status"], OBJECTS["requests"].children)
for title, request in OBJECTS.items():
    if title.startswith("requests/"):
        check_fields([title.removeprefix("requests/")], request.all_children())

if problems:
    sys.exit("\n".join(problems))
