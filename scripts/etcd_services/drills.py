"""Runs a service's own drill.sh, and reads its verdicts."""

import subprocess
from pathlib import Path
from typing import Any

from etcd_tables.records import read_turns

from .catalog import OUTAGE_ROUNDS
from .example import Example
from .results import Run


def run_of_pass(turn: Any) -> Run:
    if turn["kind"] in [*OUTAGE_ROUNDS, "start-alone"]:
        return Run("passed", "{} s", turn["recovery_ms"] / 1000)
    return Run("passed", "{} s", turn["longest_gap_ms"] / 1000)


def run_of(turns: list[Any]) -> Run:
    """A round has a turn for each member that the service uses, and passes only if all of them do."""
    for result in ("failed", "untested"):
        for turn in turns:
            if turn["result"] == result:
                return Run(result, turn["summary"], code=turn["code"])

    passed = [run_of_pass(turn) for turn in turns if turn["result"] == "passed"]
    if not passed:
        return Run("untested", "drill did not run it")
    return max(passed, key=lambda run: run.seconds or 0)


def round_to_blame(turn: Any) -> str:
    """drill reports damage that appears late in the next turn."""
    return str(turn["caused_by"] or turn["kind"])


def runs_of(turns: list[Any], rounds: list[str], exit_code: int) -> dict[str, Run]:
    if exit_code not in (0, 3):
        return dict.fromkeys(rounds, Run("untested", f"drill exited with {exit_code}"))
    return {name: run_of([turn for turn in turns if round_to_blame(turn) == name]) for name in rounds}


def drill(example: Example, rounds: list[str], record: Path) -> dict[str, Run]:
    command = ["./drill.sh", "--jobs=1", f"--kinds={','.join(rounds)}", f"--out={record}"]
    if not example.is_privileged:
        command.append(f"--user={example.user}")
    with open(f"{record}.log", "w") as log:
        finished = subprocess.run(
            command, cwd=example.directory, env=example.environment, stdout=log, stderr=log, check=False
        )
    return runs_of(read_turns(record), rounds, finished.returncode)
