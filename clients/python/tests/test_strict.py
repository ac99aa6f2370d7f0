"""An empty test and a sound one for every way in which a fault can end, with each setting."""

import subprocess
import sys
from contextlib import nullcontext, suppress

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
    "with": "with s.dead_host(peer): work()",
    "heal": "f = s.dead_host(peer); work(); f.heal(); f.heal(); s.heal()",
    "heal_all": "s.dead_host(peer); work(); s.heal(); s.heal()",
    "never": "s.dead_host(peer); work()",
    "replaced": "s.dead_host(peer); work(); s.dead_process(peer, replace=True); connect()",
    "flap": "s.dead_host(peer, up=1, down=60); work()",
    "read_later": "s.dead_process(peer).heal(); read()",
}
SESSIONS = {"closed": "with Session({}) as s:\n    {}", "left_open": "s = Session({})\n{}"}
TABLE = pytest.mark.parametrize(
    ("value", "opts_out", "is_sound", "fails"),
    [
        ("", False, False, True),
        ("", False, True, False),
        ("0", True, False, False),
        ("1", True, False, True),
        ("Yes", True, True, False),
    ],
)


def arguments(opts_out):
    return f"{COMMAND}, require_hits=False" if opts_out else COMMAND


def check_script(script, is_sound, fails, is_strict):
    source = f"IS_SOUND = {is_sound}{PRELUDE}{script}"
    result = subprocess.run([sys.executable, "-c", source], capture_output=True, text=True, check=False)
    assert (result.returncode != 0) == fails, result.stderr
    assert ("matched no packets" in result.stderr) == fails, result.stderr
    assert not (is_strict and "pass require_hits" in result.stderr)


@TABLE
@pytest.mark.parametrize("session", SESSIONS)
@pytest.mark.parametrize("ending", ENDINGS)
def test_a_plain_session(monkeypatch, ending, session, value, opts_out, is_sound, fails):
    monkeypatch.setenv("PLAYDEAD_STRICT", value)
    check_script(SESSIONS[session].format(arguments(opts_out), ENDINGS[ending]), is_sound, fails, opts_out)


@TABLE
def test_a_raw_request(monkeypatch, value, opts_out, is_sound, fails):
    monkeypatch.setenv("PLAYDEAD_STRICT", value)
    script = f"s.request('inject', kind='dead-host', peers=[peer], require_hits={False if opts_out else None}); work()"
    check_script(SESSIONS["closed"].format(COMMAND, script), is_sound, fails, opts_out)


@TABLE
def test_a_partition(monkeypatch, link, value, opts_out, is_sound, fails):
    monkeypatch.setenv("PLAYDEAD_STRICT", value)
    expectation = pytest.raises(AssertionError, match="matched no packets") if fails else nullcontext()
    with expectation, Session(COMMAND, require_hits=not opts_out) as session, suppress(OSError):
        session.partition([[link.client], [link.peer]])
        if is_sound:
            link.connect()


@TABLE
def test_the_fixture(monkeypatch, pytester, value, opts_out, is_sound, fails):
    monkeypatch.setenv("PLAYDEAD_STRICT", value)
    setting = "s.require_hits = False" if opts_out else "pass"
    header = f"IS_SOUND = {is_sound}{PRELUDE}def test(playdead):\n    s = playdead; {setting}\n    "
    pytester.makepyfile(**{f"test_{name}": header + ending for name, ending in ENDINGS.items()})
    result = pytester.runpytest_subprocess()
    result.assert_outcomes(**{"failed" if fails else "passed": len(ENDINGS)})
    assert result.ret == int(fails)
    assert ("pass require_hits" in result.stdout.str()) == (fails and not opts_out)


@pytest.mark.parametrize("is_sound", [False, True])
@pytest.mark.parametrize(
    ("command", "ending"),
    [([*COMMAND, "--strict"], "read_later"), (["env", "PLAYDEAD_STRICT=1", "playdead", "session"], "never")],
)
def test_a_strict_command(command, ending, is_sound):
    script = SESSIONS["closed"].format(f"{command}, require_hits=False", ENDINGS[ending])
    check_script(script, is_sound, not is_sound, is_strict=True)


@pytest.mark.parametrize("value", ["0", "1"])
def test_a_probe_of_a_closed_port(monkeypatch, link, value):
    monkeypatch.setenv("PLAYDEAD_STRICT", value)
    expectation = pytest.raises(AssertionError, match="alive: NOT as expected") if value == "1" else nullcontext()
    with Session(COMMAND) as session, expectation:
        session.probe((PEER, 81), netns=link.client, only=["connect"])


def test_a_bad_value_is_an_error(monkeypatch):
    monkeypatch.setenv("PLAYDEAD_STRICT", "2")
    with pytest.raises(Error, match="invalid PLAYDEAD_STRICT"):
        Session(COMMAND)


@pytest.mark.parametrize(("last_line", "code"), [("pass", 3), ("raise OSError", 1)])
def test_the_verdict_at_the_exit_loses_no_output_and_no_failure(tmp_path, last_line, code):
    script = f"""
import atexit
from playdead import Session
results = open("results", "w")
results.write("buffered ")
atexit.register(results.write, "late")
Session().dead_host("127.0.0.9")
{last_line}
"""
    result = subprocess.run([sys.executable, "-c", script], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (result.returncode, "matched no packets" in result.stderr) == (code, True), result.stderr
    assert (tmp_path / "results").read_text() == "buffered late"
