"""Plain pytest, run by a user who has no sudoers rule yet."""

import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import playdead as package

TEST = """
def test_fault(playdead):
    with playdead.dead_host("127.0.0.9", require_hits=False) as fault:
        assert fault.name in [active["name"] for active in playdead.status()]
"""
PYTEST_AS_NOBODY = """
mount --bind etc /etc
hostname localhost
exec setpriv --reuid=nobody --regid=nogroup --clear-groups \
    /usr/bin/python3 -m pytest -p no:cacheprovider -p playdead.pytest_plugin test_fault.py
"""


def run_pytest(directory: Path, sudoers: str) -> str:
    (directory / "etc/sudoers").write_text(f"{sudoers}\n")
    return subprocess.run(
        ["unshare", "--mount", "--uts", "sh", "-ec", PYTEST_AS_NOBODY],
        cwd=directory,
        env={"PATH": f"{directory}/bin:/usr/bin:/bin"},
        stdout=subprocess.PIPE,
        text=True,
        check=False,
    ).stdout


def test_the_sudoers_line_in_the_error_makes_the_test_pass() -> None:
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name).resolve()
        shutil.copytree(Path(package.__file__).parent, directory / "playdead")
        (directory / "bin").mkdir()
        program = shutil.copy(shutil.which("playdead"), directory / "bin")
        (directory / "test_fault.py").write_text(TEST)
        subprocess.run(["chmod", "-R", "a+rX", directory], check=True)
        subprocess.run(["cp", "-a", "/etc", directory], check=True)
        rule = f"nobody ALL=(root) NOPASSWD: {program} session"

        denied = run_pytest(directory, "")
        assert "1 failed" in denied and rule in denied, denied
        allowed = run_pytest(directory, rule)
        assert re.search(r"= 1 passed in ", allowed), allowed
