"""Installs and builds what a run needs, as the user."""

import json
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
ETCD = ROOT / "target/tools/etcd-trixie/etcd"


def output_of(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


def run_script(name: str, *arguments: str) -> None:
    """Keeps stdout free for the table."""
    subprocess.run([str(ROOT / "scripts" / name), *arguments], stdout=sys.stderr, check=True)


def run_isolated(*command: str) -> None:
    """Runs as root in private namespaces, where Python finds these packages."""
    run_script("isolate", "env", f"PYTHONPATH={ROOT / 'scripts'}", *command)


def python_module(name: str) -> list[str]:
    return [sys.executable, "-B", "-m", name]


def build_playdead(selection: Sequence[str] = ("--bins", "--examples")) -> str:
    """By default, cargo reuses the build of scripts/demo."""
    run_script("provision", "build")
    arguments = ["--quiet", "--locked", *selection, "--message-format=json-render-diagnostics"]
    for line in output_of("cargo", "build", *arguments).splitlines():
        message = json.loads(line)
        if message.get("executable") and message["target"]["name"] == "playdead":
            return str(message["executable"])
    raise ValueError("cargo did not report the path of playdead")


def install_lab(playdead: str, commit: str) -> dict[str, str]:
    """Returns the versions of etcd and playdead."""
    run_script("provision", "run", "tools", "deb:mount", "etcd-trixie")
    return {
        "etcd": output_of(str(ETCD), "--version").splitlines()[0].split()[-1],
        "playdead": output_of(playdead, "--version").split()[1] + f" at {commit}",
    }


def install_programs(installer: str, programs: list[str], playdead: str, commit: str) -> dict[str, str]:
    """Returns the versions of everything that will run."""
    versions = {program: output_of(str(ROOT / "scripts" / installer), program).strip() for program in programs}
    return versions | install_lab(playdead, commit)
