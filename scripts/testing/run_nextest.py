"""Runs nextest for scripts/test, and ends the log with the output of the failed tests.

A CI service may keep only the end of a log, and nextest prints no failures there after an interrupt. So this script
reads nextest's JUnit report and prints excerpts. It prints them before it repeats a test, because the run may be killed
during the repetition.
"""

import argparse
import json
import re
import signal
import subprocess
import sys
import time
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from types import FrameType
from xml.etree import ElementTree

INTERRUPTED = 130
MAX_FAILURES = 5
"""More failures than this usually have one cause, and repeating them all would take too long."""
REPEAT_SECONDS = 300
"""No repetition starts after this time, because each test that hangs takes 10 minutes."""
LINES_FOR_ALL_FAILURES = 50
LINES_FOR_ALL_REPETITIONS = 20
LINES_FOR_INTERRUPTED_TEST = 8
MAX_LINE_LENGTH = 400
HARNESS_LINES = re.compile(
    r"^(running 1 test|test \S+ \.\.\. FAILED|failures:(\n    \S+)?|test result: .*|note: run with `RUST_BACKTRACE.*)$",
    re.MULTILINE,
)
"""Rust's test harness prints these for every failure. They would push other failures out of the end of the log."""


@dataclass
class Result:
    binary: str
    name: str
    has_failed: bool
    seconds: float
    ended_at: float
    output: str

    def __str__(self) -> str:
        return f"{self.binary} {self.name}"


@dataclass
class Run:
    status: int
    results: list[Result]


def say(text: str) -> None:
    print(f"test: {text}", file=sys.stderr)


def parse_result(case: ElementTree.Element) -> Result:
    seconds = float(case.attrib["time"])
    return Result(
        binary=case.attrib["classname"],
        name=case.attrib["name"],
        has_failed=case.find("failure") is not None or case.find("error") is not None,
        seconds=seconds,
        ended_at=datetime.fromisoformat(case.attrib["timestamp"]).timestamp() + seconds,
        output=case.findtext("system-out", "") + "\n" + case.findtext("system-err", ""),
    )


class Nextest:
    """Runs nextest in its own session, and passes on only the first signal.

    An interrupt can arrive twice, from the terminal and from a calling script. After a second signal, nextest would
    kill the tests before they have removed their files and cgroups.
    """

    def __init__(self, work: Path) -> None:
        self.work = work
        self.process: subprocess.Popen[bytes] | None = None
        self.interrupted_at: float | None = None
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, self.interrupt)

    def interrupt(self, _number: int, _frame: FrameType | None) -> None:
        if self.interrupted_at is not None:
            return
        self.interrupted_at = time.time()
        if self.process is not None:
            self.process.terminate()

    def was_cut_short(self, result: Result) -> bool:
        return self.interrupted_at is not None and result.ended_at >= self.interrupted_at

    def run(self, arguments: list[str], is_quiet: bool = False) -> Run:
        report = self.work / "junit.xml"
        report.unlink(missing_ok=True)
        config = self.work / "junit.toml"
        config.write_text(f"profile.default.junit.path = {json.dumps(str(report), ensure_ascii=False)}\n")

        # Without setpriv, nextest would outlive a SIGKILL of the caller's process group.
        command = ["setpriv", "--pdeathsig", "TERM", "cargo-nextest", "nextest", "run", "--ignore-default-filter"]
        command += ["--cargo-metadata", str(self.work / "cargo.json")]
        command += ["--binaries-metadata", str(self.work / "binaries.json")]
        command += ["--tool-config-file", f"playdead:{config}"]
        command += ["--config", "target.'cfg(all())'.runner = 'scripts/testing/run-binary'"]
        output = subprocess.DEVNULL if is_quiet else None
        self.process = subprocess.Popen(command + arguments, stdout=output, stderr=output, start_new_session=True)
        # The signal may have arrived before there was a process to pass it to.
        if self.interrupted_at is not None:
            self.process.terminate()
        status = self.process.wait()

        if not report.exists():
            return Run(status, [])
        return Run(status, [parse_result(case) for case in ElementTree.parse(report).iter("testcase")])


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
    say(f"{heading} after {result.seconds:.0f} s: {result}")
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
    run = nextest.run(["--filterset", f"binary_id(={failure.binary}) & test(={failure.name})"], is_quiet=True)
    if nextest.interrupted_at is not None:
        return

    if not run.results:
        say(f"cannot repeat {failure}: nextest exited with {run.status}")
    elif run.results[0].has_failed:
        print_result("FAILED alone too", run.results[0], excerpt_length)
    else:
        say(f"passed alone after {run.results[0].seconds:.0f} s, but the run still fails: {failure}")


def repeat_failures(nextest: Nextest, failures: list[Result]) -> None:
    say("repeating each failed test alone")
    deadline = time.monotonic() + REPEAT_SECONDS
    for failure in failures:
        if nextest.interrupted_at is not None:
            return
        if time.monotonic() < deadline:
            repeat_alone(nextest, failure, LINES_FOR_ALL_REPETITIONS // len(failures))
        else:
            say(f"no time to repeat {failure}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeat-failures", action="store_true", help="run each failed test once more, alone")
    parser.add_argument("work", type=Path, help="the directory with cargo.json and binaries.json")
    parser.add_argument("arguments", nargs=argparse.REMAINDER, help="for cargo nextest run")
    options = parser.parse_args()

    nextest = Nextest(options.work)
    run = nextest.run(options.arguments)
    failures = report_failures(nextest, run.results)
    if failures and options.repeat_failures and nextest.interrupted_at is None:
        repeat_failures(nextest, failures)

    if nextest.interrupted_at is not None:
        return INTERRUPTED
    return run.status


if __name__ == "__main__":
    sys.exit(main())
