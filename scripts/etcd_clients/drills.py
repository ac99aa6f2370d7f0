"""Runs drill on the programs. With --jobs, each fault is scoped to its round, so all drills can share one lab."""

import json
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from .catalog import (
    DRILL_FAILURES,
    DRILL_LIMITS,
    ENDPOINTS,
    ERROR_PATTERN,
    FAILING_ENDPOINT,
    SUCCESS_PATTERN,
    Program,
)
from .results import Line, Round, Timeline, read_timeline

# Each drill runs five programs at once. More than this makes drill pause on two cores.
PARALLEL_DRILLS = 5
MAX_ATTEMPTS = 3


def run_drill(playdead: str, program: Program, failures: list[str], record: Path) -> dict[str, Any]:
    """Returns the report of each round by its failure. Rounds are missing if drill gave up."""
    command = [playdead, "drill", FAILING_ENDPOINT, *DRILL_LIMITS, f"--kinds={','.join(failures)}"]
    command += [f"--jobs={len(DRILL_FAILURES)}", f"--ok={SUCCESS_PATTERN}", f"--error={ERROR_PATTERN}"]
    command += [f"--out={record}", "--", *program.command(ENDPOINTS)]
    with open(f"{record}.log", "w") as log:
        subprocess.run(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, check=False)
    return {event["kind"]: event for event in read_events(record) if event["event"] == "round"}


def read_events(record: Path) -> list[Any]:
    path = record / "events.jsonl"
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


def read_output(path: Path, start: float) -> list[Line]:
    lines = []
    for text in path.read_text().splitlines():
        if found := re.match(r" *([0-9.]+) std(?:out|err): (.*)", text):
            lines.append(Line(start + float(found[1]), found[2]))
    return lines


def timeline_of(record: Path, step: str) -> Timeline:
    events = [event for event in read_events(record) if event.get("step") == step]
    # The output's clock starts with the first phase.
    start = next(event for event in events if event["event"] == "phase")["ms"] / 1000
    client = next(event for event in events if event["event"] == "client")
    # The event is recorded after the injection, to which the program may already have reacted.
    fault = next(event for event in events if event["event"] == "fault")
    failed = (fault["ms"] - fault["faults"][0]["took_ms"]) / 1000

    lines = read_output(record / client["output"], start)
    return read_timeline(lines, failed, client["ms"] / 1000)


def round_of(program: Program, failure: str, report: Any, record: Path) -> Round:
    if report is None:
        return Round(program, failure, objections=[f"drill gave up; see {record}.log"])
    if report["result"] not in ("passed", "failed"):
        return Round(program, failure, objections=report["reasons"])
    has_stuck_connection = report["result"] == "failed" and bool(report["stuck"])
    return Round(program, failure, timeline_of(record, report["step"]), report["reasons"], has_stuck_connection)


def drill_program(playdead: str, program: Program, records: Path) -> list[Round]:
    """Repeats only the rounds without a verdict, such as those that a pause of drill could have decided."""
    rounds = {}
    failures = DRILL_FAILURES
    for attempt in range(1, MAX_ATTEMPTS + 1):
        record = records / f"{program.name}-{attempt}"
        reports = run_drill(playdead, program, failures, record)
        for failure in failures:
            rounds[failure] = round_of(program, failure, reports.get(failure), record)

        failures = [failure for failure in failures if rounds[failure].timeline is None]
        for failure in failures:
            print(f"{program.name}, {failure}: untested: {'; '.join(rounds[failure].objections)}", file=sys.stderr)
        if not failures:
            break
    print(f"{program.name}: done", file=sys.stderr)
    return list(rounds.values())


def drill_all(playdead: str, programs: list[Program], records: Path) -> list[Round]:
    # Leases take longest, because some libraries renew only every 5 s.
    slowest_first = sorted(programs, key=lambda program: program.operation != "lease")
    with ThreadPoolExecutor(PARALLEL_DRILLS) as pool:
        drills = [pool.submit(drill_program, playdead, program, records) for program in slowest_first]

    rounds = []
    for drill in drills:
        rounds += drill.result()
    return rounds
