"""As an ordinary user who may run `sudo playdead session` and nothing else."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import playdead as package
from conftest import PEER

SCRIPT = f"""
import os, sys
from playdead import Session

assert os.getuid() != 0
with Session(require_hits=False) as session:
    with session.dead_host("{PEER}", netns=sys.argv[1]) as fault:
        print([active["name"] for active in session.status(sys.argv[1])] == [fault.name])
"""


def test_the_session_gets_its_rights_by_sudo(playdead, link):
    with tempfile.TemporaryDirectory() as name:
        # Everything that the user reads is copied: the repository may be in a home directory that is closed to others.
        directory = Path(name)
        directory.chmod(0o755)
        shutil.copytree(Path(package.__file__).parent, directory / "python/playdead")
        program = shutil.copy(shutil.which("playdead"), directory)
        subprocess.run(["cp", "-a", "/etc", directory], check=True)
        (directory / "etc/sudoers").write_text(
            f'Defaults secure_path="{directory}:/usr/bin:/bin"\nnobody ALL = (root) NOPASSWD: {program} session\n'
        )
        as_nobody = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "/usr/bin/python3", "-c", SCRIPT]
        script = 'mount --bind "$0/etc" /etc && cd / && exec "$@"'
        done = subprocess.run(
            ["unshare", "--mount", "sh", "-c", script, directory, *as_nobody, link.client],
            env={"PATH": f"{directory}:{os.environ['PATH']}", "PYTHONPATH": str(directory / "python")},
            stdout=subprocess.PIPE,
            text=True,
            check=True,
        )
    assert done.stdout == "True\n"
    assert playdead.status(link.client) == []
