"""Installs and builds what a run needs, as the user."""

import json
import subprocess
import sys

from .catalog import INSTALLED, ROOT


def output_of(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


def run_script(name: str, *arguments: str) -> None:
    """Keeps stdout free for the table."""
    subprocess.run([str(ROOT / "scripts" / name), *arguments], stdout=sys.stderr, check=True)


def build_playdead() -> str:
    run_script("provision", "build")
    # The same arguments as in scripts/demo, so that cargo reuses that build.
    arguments = ["--quiet", "--locked", "--bins", "--examples", "--message-format=json-render-diagnostics"]
    for line in output_of("cargo", "build", *arguments).splitlines():
        message = json.loads(line)
        if message.get("executable") and message["target"]["name"] == "playdead":
            return str(message["executable"])
    raise ValueError("cargo did not report the path of playdead")


def install(libraries: list[str], playdead: str) -> dict[str, str]:
    """Returns the versions of everything that will run."""
    run_script("provision", "run", "tools", "deb:mount", "deb:socat", "deb:python3-venv", "deb:ca-certificates")
    versions = {}
    for library in libraries:
        run_script("etcd_clients/install", library)
        versions[library] = (INSTALLED / library / "versions").read_text().strip()
    versions["etcd"] = output_of("etcd", "--version").splitlines()[0].split()[-1]
    versions["playdead"] = output_of(playdead, "--version").split()[1]
    return versions
