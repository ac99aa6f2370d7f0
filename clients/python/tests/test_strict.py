"""An empty test and a sound one for every way in which a fault can end, strict and not."""

import subprocess
import sys
from contextlib import nullcontext, suppress
from pathlib import Path

import pytest
from conftest import PEER
from playdead import Error, Session

# Drops the variable, as sudo and ssh do.
COMMAND = ["env", "-u", "PLAYDEAD_STRICT", "playdead", "session"]
PRELUDE = """
import socket
from playdead import Session

server = socket.create_server(("127.0.0.9", 0))
peer = "%s:%d" % server.getsockname()
client = socket.create_connection(server.getsockname(), timeout=30)
accepted = server.accept()

def connect():
    with socket.socket() as attempt:
        attempt.settimeout(0.1)
        assert attempt.connect_ex(server.getsockname())

def work():
    if IS_SOUND:
        connect()

def read():
    if IS_SOUND:
        assert client.recv(1) == b""
"""
ENDINGS = {
    "with": "with s.dead_host(peer, require_hits=False): work()",
    "heal": "f = s.dead_host(peer); work(); f.heal(); f.heal(); s.heal()",
    "heal_all": "s.dead_host(peer); work(); s.heal(); s.heal()",
    "never": "s.dead_host(peer); work()",
    "replaced": "s.dead_host(peer); work(); s.dead_process(peer, replace=True); connect()",
    "flap": "s.dead_host(peer, up=1, down=60); work()",
    "read_later": "s.dead_process(peer).heal(); read()",
}
SESSIONS = {"closed": "with Session({}) as s:\n    {}", "left_open": "s = Session({})\n{}"}
TABLE = pytest.mark.parametrize(
    ("value", "is_sound", "fails"), [("0", False, False), ("", True, False), ("1", False, True), ("Yes", True, False)]
)


def check_script(script, is_sound, fails):
    source = f"IS_SOUND = {is_sound}{PRELUDE}{script}"
    result = subprocess.run([sys.executable, "-c", source], capture_output=True, text=True, check=False)
    assert (result.returncode != 0) == fails, result.stderr
    assert ("matched no packets" in result.stderr) == fails, result.stderr
    assert "pass require_hits" not in result.stderr


@TABLE
@pytest.mark.parametrize("session", SESSIONS)
@pytest.mark.parametrize("ending", ENDINGS)
def test_a_plain_session(monkeypatch, ending, session, value, is_sound, fails):
    monkeypatch.setenv("PLAYDEAD_STRICT", value)
    check_script(SESSIONS[session].format(COMMAND, ENDINGS[ending]), is_sound, fails)


@TABLE
def test_a_raw_request(monkeypatch, value, is_sound, fails):
    monkeypatch.setenv("PLAYDEAD_STRICT", value)
    script = "s.request('inject', kind='dead-host', peers=[peer]); work()"
    check_script(SESSIONS["closed"].format(COMMAND, script), is_sound, fails)


@TABLE
def test_a_partition(monkeypatch, link, value, is_sound, fails):
    monkeypatch.setenv("PLAYDEAD_STRICT", value)
    expectation = pytest.raises(AssertionError, match="matched no packets") if fails else nullcontext()
    with expectation, Session(COMMAND) as session, suppress(OSError):
        session.partition([[link.client], [link.peer]])
        if is_sound:
            link.connect()


@TABLE
def test_the_fixture(monkeypatch, pytester, value, is_sound, fails):
    monkeypatch.setenv("PLAYDEAD_STRICT", value)
    header = f"IS_SOUND = {is_sound}{PRELUDE}def test(playdead):\n    s = playdead; s.require_hits = False\n    "
    pytester.makepyfile(**{f"test_{name}": header + ending for name, ending in ENDINGS.items()})
    result = pytester.runpytest_subprocess()
    result.assert_outcomes(**{"failed" if fails else "passed": len(ENDINGS)})
    assert result.ret == int(fails)
    assert "pass require_hits" not in result.stdout.str()


@pytest.mark.parametrize("is_sound", [False, True])
@pytest.mark.parametrize(
    ("command", "ending"),
    [([*COMMAND, "--strict"], "read_later"), (["env", "PLAYDEAD_STRICT=1", "playdead", "session"], "never")],
)
def test_a_strict_command(command, ending, is_sound):
    check_script(SESSIONS["closed"].format(command, ENDINGS[ending]), is_sound, not is_sound)


@pytest.mark.parametrize("value", ["0", "1"])
def test_a_probe_of_a_closed_port(monkeypatch, link, value):
    monkeypatch.setenv("PLAYDEAD_STRICT", value)
    expectation = pytest.raises(AssertionError, match="alive: NOT as expected") if value == "1" else nullcontext()
    with Session(COMMAND) as session, expectation:
        session.probe((PEER, 81), netns=link.client, only=["connect"])


@pytest.mark.parametrize(("value", "message"), [("1", "too old for PLAYDEAD_STRICT"), ("2", "invalid PLAYDEAD_STRICT")])
def test_an_old_session_or_a_bad_value_is_an_error(monkeypatch, value, message):
    monkeypatch.setenv("PLAYDEAD_STRICT", value)
    with pytest.raises(Error, match=message):
        Session([sys.executable, Path(__file__).with_name("scripted_session.py"), "tested", "outcomes", "later"])
