"""Which runs write to docs/evidence, in a clone with fake measurements. tests/etcd/client_table.sh runs these tests."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from etcd_tables import evidence
from etcd_tables.prepare import ROOT

# Fails if $FAIL is part of its arguments.
CARGO = r"""
case $1 in
  bench) printf '| summary |\n\n| all rows |\n' >"${PLAYDEAD_BENCH_TABLE:-/dev/null}" ;;
  test) echo '{"named": 1, "equal": 8}' | tee "$PLAYDEAD_FIDELITY_SVG" ;;
esac
[[ $* != *"${FAIL:-nothing}"* ]]
"""
FAKES = {
    "bin/cargo": CARGO,
    "bin/unshare": "",
    "scripts/provision": "",
    "tests/survivors/compare": """echo '"fake survivors"'; [ "$FAIL" != survivors ]""",
}


def run(command):
    return subprocess.run(command, shell=True, check=False).returncode


def changes():
    return evidence.git("diff", "--unified=0", "docs")


@pytest.fixture(autouse=True)
def commit(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(evidence, "ROOT", tmp_path)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    monkeypatch.delenv("PLAYDEAD_TEST_BINARY", raising=False)

    shutil.copy(ROOT / ".gitignore", tmp_path)
    for folder in ["scripts", "docs/evidence"]:
        shutil.copytree(ROOT / folder, folder)
    for name, code in FAKES.items():
        fake = Path(name)
        fake.parent.mkdir(parents=True, exist_ok=True)
        fake.write_text(f"#!/bin/bash\n{code}\n")
        fake.chmod(0o755)
    assert run("git init -q && git add . && git -c user.name=a -c user.email=a@example.org commit -qm a") == 0
    return f"commit {evidence.git('rev-parse', 'HEAD')[:8]}"


def test_only_changes_outside_docs_mark_the_commit(commit):
    Path("docs/new.md").touch()
    assert evidence.measured_commit() == commit
    Path("new.rs").touch()
    assert evidence.measured_commit() == f"{commit} with uncommitted changes"


def test_the_commit_can_be_unknown(monkeypatch, tmp_path):
    assert evidence.measured_commit("/usr/bin/playdead") == "an unknown commit"
    with monkeypatch.context() as without_git:
        without_git.setenv("PATH", "/nonexistent")
        assert evidence.measured_commit() == "an unknown commit"
    monkeypatch.setattr(evidence, "ROOT", tmp_path / "scripts")
    assert evidence.measured_commit() == "an unknown commit"


def test_a_whole_benchmark_writes_its_summary(commit):
    assert run("scripts/bench") == 0
    assert f"+Measured at {commit} on " in changes()
    assert "+| summary |" in changes()
    assert "all rows" not in changes()


@pytest.mark.parametrize(("option", "parts"), [("", 2), ("--json", 2), ("--fallback", 1), ("--survivors", 1)])
def test_a_whole_comparison_writes_its_own_parts(commit, option, parts):
    assert run(f"scripts/fidelity {option}") == 0
    assert changes().count(f"+Measured at {commit} on Linux ") == parts
    assert ("1 of 9 comparisons" in changes()) == (option != "--survivors")
    assert ("a/docs/evidence/fidelity-fallback.svg" in changes()) == (option == "--fallback")


@pytest.mark.parametrize(
    ("command", "exit_code"),
    [
        ("scripts/bench --quick", 0),
        ("FAIL=bench scripts/bench", 1),
        ("scripts/fidelity killed", 0),
        ("FAIL=test scripts/fidelity --json", 1),
        ("FAIL=survivors scripts/fidelity", 1),
        ("FAIL=test scripts/fidelity; scripts/fidelity killed", 0),
        ("echo text | scripts/etcd_tables/evidence publish bench.md unmarked", 1),
    ],
)
def test_a_partial_or_failed_run_writes_nothing(command, exit_code):
    assert run(command) == exit_code
    assert changes() == ""
