"""Runs a program outside drill, and timestamps its lines."""

import re
import subprocess
import threading
import time
from pathlib import Path

from .catalog import SUCCESS_PATTERN, Program
from .results import Line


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

    def successes(self) -> list[Line]:
        return [line for line in list(self.lines) if re.match(SUCCESS_PATTERN, line.text)]

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
        self.reader.join()

    def save_output(self, directory: Path, time_zero: float) -> None:
        text = "".join(f"{line.time - time_zero:8.3f} {line.text}\n" for line in self.lines)
        (directory / f"{self.program.name}.txt").write_text(text)
