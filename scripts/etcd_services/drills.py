"""Runs a service's own drill.sh, and repeats the rounds that did not pass."""

import json
import subprocess
from pathlib import Path
from typing import Any

from .catalog import CLUSTER_ROUNDS, MAX_RUNS
from .example import Example
from .results import Cell, Row, Run


def seconds_of(turn: Any) -> float:
    """The same time as in the turn's summary."""
    if turn["kind"] in CLUSTER_ROUNDS:
        return float(turn["recovery_ms"]) / 1000
    return float(turn["longest_gap_ms"] if turn.get("failover_ms") is None else turn["failover_ms"]) / 1000


def run_of(turns: list[Any]) -> Run:
    """A round has a turn for each member that the service uses, and passes only if all of them do."""
    for result in ("failed", "untested"):
        for turn in turns:
            if turn["result"] == result:
                return Run(result, turn["summary"])

    passed = [turn for turn in turns if turn["result"] == "passed"]
    if not passed:
        return Run("untested", "drill did not run it")
    return Run("passed", seconds=max(seconds_of(turn) for turn in passed))


def read_turns(record: Path) -> list[Any]:
    path = record / "events.jsonl"
    events = [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []
    return [event for event in events if event["event"] == "round"]


def drill(example: Example, rounds: list[str], record: Path) -> dict[str, Run]:
    command = ["./drill.sh", f"--kinds={','.join(rounds)}", f"--out={record}"]
    if not example.is_privileged:
        command.append(f"--user={example.user}")
    with open(f"{record}.log", "w") as log:
        subprocess.run(command, cwd=example.directory, env=example.environment, stdout=log, stderr=log, check=False)
    turns = read_turns(record)
    return {name: run_of([turn for turn in turns if turn["kind"] == name]) for name in rounds}


def measure_row(example: Example, rounds: list[str], records: Path) -> Row:
    first = drill(example, rounds, records / "drill-1")
    row = {name: Cell([run]) for name, run in first.items()}

    repeated = [name for name, run in first.items() if run.result != "passed"]
    if repeated:
        for number in range(2, MAX_RUNS + 1):
            for name, run in drill(example, repeated, records / f"drill-{number}").items():
                row[name].runs.append(run)
    return row
