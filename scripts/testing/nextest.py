"""Calls cargo-nextest on the binaries that scripts/test has built. A test is `BINARY_ID NAME`, as nextest lists it."""

import json
import os
import signal
import subprocess
import time
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from types import FrameType
from xml.etree import ElementTree


@dataclass
class Result:
    test: str
    has_failed: bool
    seconds: float
    cpu_seconds: float
    ended_at: float
    output: str


@dataclass
class Run:
    status: int
    results: list[Result]


def filtersets_for(tests: set[str]) -> list[str]:
    """The arguments that select exactly these tests. Without any filterset, nextest would select all."""
    arguments = ["--filterset", "none()"]
    for test in sorted(tests):
        binary, name = test.split(" ", 1)
        arguments += ["--filterset", f"binary_id(={binary}) & test(={name})"]
    return arguments


def read_cpu_seconds(log: Path) -> dict[str, float]:
    """scripts/testing/run-binary writes the log. It has no line for a test that nextest has killed."""
    seconds = {}
    for line in log.read_text().splitlines():
        ticks, test = line.split(" ", 1)
        seconds[test] = int(ticks) / os.sysconf("SC_CLK_TCK")
    return seconds


def parse_result(case: ElementTree.Element, cpu_seconds: dict[str, float]) -> Result:
    test = f"{case.attrib['classname']} {case.attrib['name']}"
    seconds = float(case.attrib["time"])
    return Result(
        test=test,
        has_failed=case.find("failure") is not None or case.find("error") is not None,
        seconds=seconds,
        cpu_seconds=cpu_seconds.get(test, 0),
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

    def command(self, subcommand: str) -> list[str]:
        # Without setpriv, nextest would outlive a SIGKILL of the caller's process group.
        command = ["setpriv", "--pdeathsig", "TERM", "cargo-nextest", "nextest", subcommand, "--ignore-default-filter"]
        command += ["--cargo-metadata", str(self.work / "cargo.json")]
        command += ["--binaries-metadata", str(self.work / "binaries.json")]
        return command

    def list_tests(self, *arguments: str) -> set[str]:
        command = self.command("list") + ["--message-format", "oneline", *arguments]
        listing = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, start_new_session=True)
        return set(listing.stdout.splitlines())

    def run(self, arguments: list[str], is_quiet: bool = False) -> Run:
        report = self.work / "junit.xml"
        report.unlink(missing_ok=True)
        config = self.work / "junit.toml"
        config.write_text(f"profile.default.junit.path = {json.dumps(str(report), ensure_ascii=False)}\n")
        cpu_log = self.work / "cpu.log"
        cpu_log.write_text("")

        command = self.command("run") + ["--tool-config-file", f"playdead:{config}"]
        command += ["--config", "target.'cfg(all())'.runner = 'scripts/testing/run-binary'"]
        environment = os.environ | {"TEST_CPU_LOG": str(cpu_log)}
        output = subprocess.DEVNULL if is_quiet else None
        self.process = subprocess.Popen(
            command + arguments, env=environment, stdout=output, stderr=output, start_new_session=True
        )
        # The signal may have arrived before there was a process to pass it to.
        if self.interrupted_at is not None:
            self.process.terminate()
        status = self.process.wait()

        if not report.exists():
            return Run(status, [])
        cpu_seconds = read_cpu_seconds(cpu_log)
        return Run(status, [parse_result(case, cpu_seconds) for case in ElementTree.parse(report).iter("testcase")])
