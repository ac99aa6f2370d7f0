"""A host on the lab's switch. Each start of its program gets a PID namespace, which holds the daemons too."""

import os
import signal
import subprocess
import time
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from .example import Example

SWITCH = "lab-switch"
# The first process of a PID namespace ignores most signals, so it is a shell and not the program.
IN_PID_NAMESPACE = ["unshare", "--pid", "--ipc", "--mount-proc", "--kill-child", "sh", "-c", '"$@"; exit', "sh"]


def ip(namespace: str, *arguments: str) -> None:
    subprocess.run(["ip", "-n", namespace, *arguments], check=True)


def descendants(pid: int) -> list[int]:
    found = []
    with suppress(FileNotFoundError, ProcessLookupError):
        for path in Path(f"/proc/{pid}/task").glob("*/children"):
            for child in map(int, path.read_text().split()):
                found += [child, *descendants(child)]
    return found


class Host:
    def __init__(self, name: str, address: str, example: Example, shared: Path, log: TextIO) -> None:
        self.name = name
        self.example = example
        self.log = log
        self.program: subprocess.Popen[bytes] | None = None

        work = shared / name
        work.mkdir()
        work.chmod(0o777)
        self.environment = {
            **example.environment,
            "PLAYDEAD_COPY": name,
            "PLAYDEAD_ADDRESS": address,
            "PLAYDEAD_WORK": str(work),
            "PLAYDEAD_SHARED": str(shared),
        }
        self.connect(address)

    def connect(self, address: str) -> None:
        subprocess.run(["ip", "netns", "add", self.name], check=True)
        ip(SWITCH, "link", "add", self.name, "up", "type", "veth", "peer", "eth0", "netns", self.name)
        ip(self.name, "address", "add", f"{address}/24", "dev", "eth0")
        ip(self.name, "link", "set", "eth0", "up")
        ip(self.name, "link", "set", "lo", "up")
        self.plug()

    def close(self) -> None:
        self.kill_program()
        subprocess.run(["ip", "netns", "delete", self.name], check=True)

    def note(self, text: str) -> None:
        print(f"{time.strftime('%T')} {self.name}: {text}", file=self.log, flush=True)

    def spawn(self, wrapper: list[str], script: str, output: TextIO | int) -> subprocess.Popen[bytes]:
        command = ["nsenter", f"--net=/run/netns/{self.name}", *wrapper]
        if self.example.user != "root":
            command += ["setpriv", f"--reuid={self.example.user}", "--regid=nogroup", "--clear-groups"]
        return subprocess.Popen(
            [*command, script],
            cwd=self.example.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )

    def has_script(self, script: str) -> bool:
        return (self.example.directory / script).exists()

    def succeeds(self, wrapper: list[str], script: str, timeout: float) -> bool:
        check = self.spawn(wrapper, script, subprocess.DEVNULL)
        try:
            return check.wait(timeout) == 0
        except subprocess.TimeoutExpired:
            os.killpg(check.pid, signal.SIGKILL)
            check.wait()
            return False

    def start_program(self, script: str) -> None:
        self.note("starting")
        self.program = self.spawn(IN_PID_NAMESPACE, script, self.log)

    def is_running(self) -> bool:
        return self.program is not None and self.program.poll() is None

    def send(self, number: signal.Signals) -> None:
        if self.program is None or not self.is_running():
            return
        for pid in descendants(self.program.pid):
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    def kill_program(self) -> None:
        """Repeats the signal, because a program that is just starting has no process yet."""
        while self.is_running():
            self.send(signal.SIGKILL)
            time.sleep(0.01)

    def run_nft(self, commands: str) -> None:
        subprocess.run(["ip", "netns", "exec", self.name, "nft", "--file", "-"], input=commands, text=True, check=True)

    def unplug(self) -> None:
        self.note("unplugged")
        ip(SWITCH, "link", "set", self.name, "nomaster")

    def plug(self) -> None:
        self.note("plugged in")
        ip(SWITCH, "link", "set", self.name, "master", "br0")
