"""Runs nextest for scripts/test, and ends the log with the output of the failed tests.

A CI service may keep only the end of a log, and nextest prints no failures there after an interrupt. So this script
reads nextest's JUnit report and prints excerpts. It prints them before it repeats a test, because the run may be killed
during the repetition.
"""

import argparse
import re
import subprocess
import sys
import time
from pathlib import Path

import selection
from nextest import Nextest, Result, filtersets_for

BAD_SELECTION = 2
INTERRUPTED = 130
MAX_FAILURES = 5
"""More failures than this usually have one cause, and repeating them all would take too long."""
REPEAT_SECONDS = 300
"""No repetition starts after this time, because each test that hangs takes 10 minutes."""
LINES_FOR_ALL_FAILURES = 50
LINES_FOR_ALL_REPETITIONS = 20
LINES_FOR_INTERRUPTED_TEST = 8
MAX_LINE_LENGTH = 400
COSTLIEST_TESTS = 10
HARNESS_LINES = re.compile(
    r"^(running 1 test|test \S+ \.\.\. FAILED|failures:(\n    \S+)?|test result: .*|note: run with `RUST_BACKTRACE.*)$",
    re.MULTILINE,
)
"""Rust's test harness prints these for every failure. They would push other failures out of the end of the log."""


def say(text: str) -> None:
    print(f"test: {text}", file=sys.stderr)


def report_cpu_time(results: list[Result]) -> None:
    total = sum(result.cpu_seconds for result in results)
    say(f"{len(results)} tests used {total:.0f} s of CPU time; these used the most:")
    print("        CPU  elapsed", file=sys.stderr)
    for result in sorted(results, key=lambda result: result.cpu_seconds, reverse=True)[:COSTLIEST_TESTS]:
        print(f"  {result.cpu_seconds:7.1f} s {result.seconds:6.0f} s  {result.test}", file=sys.stderr)


def excerpt(output: str, length: int) -> list[str]:
    """The last lines. An assertion's message can be long, so its first lines are kept too."""
    lines = [line for line in HARNESS_LINES.sub("", output).splitlines() if line.strip()]
    if len(lines) <= length:
        return lines

    tail = lines[-length:]
    for number, line in enumerate(lines[:-length]):
        if "panicked at" in line:
            head = lines[number : number + length // 2]
            return ["[...]", *head, "[...]", *tail[len(head) :]]
    return ["[...]", *tail]


def print_result(heading: str, result: Result, length: int) -> None:
    say(f"{heading} after {result.seconds:.0f} s: {result.test}")
    for line in excerpt(result.output, length):
        ending = " [...]" if len(line) > MAX_LINE_LENGTH else ""
        print(f"    {line[:MAX_LINE_LENGTH]}{ending}", file=sys.stderr)


def report_failures(nextest: Nextest, results: list[Result]) -> list[Result]:
    """Returns the failures that it has printed. They come last, after the tests that an interrupt has ended."""
    failures = []
    for result in sorted(results, key=lambda result: result.ended_at):
        if not result.has_failed:
            continue
        if nextest.was_cut_short(result):
            print_result("interrupted", result, LINES_FOR_INTERRUPTED_TEST)
        else:
            failures.append(result)

    shown = failures[:MAX_FAILURES]
    for failure in shown:
        print_result("FAILED", failure, LINES_FOR_ALL_FAILURES // len(shown))
    if len(failures) > len(shown):
        say(f"these are the first {len(shown)} of {len(failures)} failures")
    return shown


def repeat_alone(nextest: Nextest, failure: Result, excerpt_length: int) -> None:
    run = nextest.run(filtersets_for({failure.test}), is_quiet=True)
    if nextest.interrupted_at is not None:
        return

    if not run.results:
        say(f"cannot repeat {failure.test}: nextest exited with {run.status}")
    elif run.results[0].has_failed:
        print_result("FAILED alone too", run.results[0], excerpt_length)
    else:
        say(f"passed alone after {run.results[0].seconds:.0f} s, but the run still fails: {failure.test}")


def repeat_failures(nextest: Nextest, failures: list[Result]) -> None:
    say("repeating each failed test alone")
    deadline = time.monotonic() + REPEAT_SECONDS
    for failure in failures:
        if nextest.interrupted_at is not None:
            return
        if time.monotonic() < deadline:
            repeat_alone(nextest, failure, LINES_FOR_ALL_REPETITIONS // len(failures))
        else:
            say(f"no time to repeat {failure.test}")


def select(nextest: Nextest, options: argparse.Namespace) -> list[str]:
    """Returns the arguments that select the tests. A full run also puts its tests on record for --failed."""
    if options.tier == "failed":
        return filtersets_for(selection.select_unpassed(nextest, options.filterset))

    if options.tier == "gate":
        partition = selection.partition_of_head()
        say(f"running the drills in {selection.GATE_DRILLS} and a part of the slow tier (--partition {partition})")
        tests = selection.select_gate(nextest, options.filterset, partition)
        if options.full_run:
            selection.record_start(tests)
        return filtersets_for(tests)

    if options.full_run:
        selection.record_start(nextest.list_tests("--filterset", options.filterset))
    # nextest runs the union of all filtersets, so this one would cancel the caller's.
    if options.filterset == "all()":
        return []
    return ["--filterset", options.filterset]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tier", required=True, choices=["quick", "slow", "all", "gate", "failed"])
    parser.add_argument("--filterset", required=True, help="the tier's tests, or those that it chooses from")
    parser.add_argument("--full-run", action="store_true", help="report CPU times, and repeat each failed test alone")
    parser.add_argument("work", type=Path, help="the directory with cargo.json and binaries.json")
    parser.add_argument("arguments", nargs=argparse.REMAINDER, help="for cargo nextest run")
    return parser.parse_args()


def main() -> int:
    options = parse_options()
    nextest = Nextest(options.work)
    try:
        filtersets = select(nextest, options)
    except (selection.SelectionError, subprocess.CalledProcessError) as error:
        say(str(error))
        return BAD_SELECTION

    run = nextest.run(filtersets + options.arguments)
    selection.record_results(run.results)
    if options.full_run:
        report_cpu_time(run.results)

    failures = report_failures(nextest, run.results)
    if failures and options.full_run and nextest.interrupted_at is None:
        repeat_failures(nextest, failures)

    if nextest.interrupted_at is not None:
        return INTERRUPTED
    return run.status


if __name__ == "__main__":
    sys.exit(main())
