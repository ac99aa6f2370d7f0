"""The client checks the version of the binary before it sends any other request."""

import json
import sys

import pytest
from playdead import Error, Session

# Gives its argument as the reply to `capabilities`, and refuses every other request.
SESSION = """
import json, sys
for request in map(json.loads, sys.stdin):
    reply = json.loads(sys.argv[1]) if request["do"] == "capabilities" else {"error": "received " + request["do"]}
    print(json.dumps({"id": request["id"], **reply}), flush=True)
"""
TOO_OLD = "is too old for this Python package; install playdead 0.8.0 or later"


def start(reply):
    return Session([sys.executable, "-c", SESSION, json.dumps(reply)])


@pytest.mark.parametrize(
    "reply, message",
    [
        ({"ok": {"version": "0.7.99"}}, f"playdead 0.7.99 {TOO_OLD}"),
        ({"error": "invalid request", "code": 2}, f"the playdead binary {TOO_OLD}"),
        ({"error": "not permitted", "code": 4}, "not permitted"),
        *[({"ok": {"version": version}}, "received inject") for version in ("0.8.0", "0.8.0-rc1", "0.10.0", "1.0.0")],
    ],
)
def test_only_a_binary_with_the_minimum_version_receives_an_injection(reply, message):
    with start(reply) as session:
        for _ in range(2):
            with pytest.raises(Error) as raised:
                session.dead_host("127.0.0.9")
            assert str(raised.value) == message


def test_a_strict_session_checks_the_version_when_it_starts(monkeypatch):
    monkeypatch.setenv("PLAYDEAD_STRICT", "1")
    with pytest.raises(Error, match=TOO_OLD):
        start({"ok": {"version": "0.7.99"}})
