"""Runs a program outside drill, and timestamps its lines."""

import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path

from .catalog import Program
from .results import Line


def wait_until(condition: Callable[[], bool], timeout: float) -> bool:
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.2)
    return True


class Running:
    def __init__(self, program: Program, endpoints: list[str]) -> None:
        self.program = program
        self.lines: list[Line] = []
        command = program.command(endpoints)
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self) -> None:
        for text in self.process.stdout or []:
            self.lines.append(Line(time.monotonic(), text.rstrip()))

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
        self.reader.join()

    def save_output(self, directory: Path, time_zero: float) -> None:
        text = "".join(f"{line.time - time_zero:8.3f} {line.text}\n" for line in self.lines)
        (directory / f"{self.program.name}.txt").write_text(text)
