"""One copy of a program, on its own host in the lab. Each start gets a PID namespace, which holds its daemons too."""

import os
import re
import signal
import subprocess
import threading
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from etcd_tables.lab import ADDRESSES, endpoint_of

from .example import Example
from .terms import Check, longest_pause

CHECK_INTERVAL = 0.1
CHECK_TIMEOUT = 3
RESTART_DELAY = 1
# As in drill, a copy has this long after a freeze to notice that it no longer leads.
THAW_TIME = 5
# Covers the members' addresses.
MEMBERS = "10.77.0.8/29"


def ip(namespace: str, *arguments: str) -> None:
    subprocess.run(["ip", "-n", namespace, *arguments], check=True)


def descendants(pid: int) -> list[int]:
    found = []
    with suppress(FileNotFoundError, ProcessLookupError):
        for path in Path(f"/proc/{pid}/task").glob("*/children"):
            for child in map(int, path.read_text().split()):
                found += [child, *descendants(child)]
    return found


def count_segments(sockets: str) -> Counter[str]:
    """How many segments with data each member has sent, by the lines of `ss -Oi`."""
    counts: Counter[str] = Counter()
    for member, address in ADDRESSES.items():
        counts[member] = sum(map(int, re.findall(rf"{re.escape(address)}.* data_segs_in:(\d+)", sockets)))
    return counts


class Host:
    def __init__(self, name: str, address: str, example: Example, shared: Path, log: TextIO) -> None:
        self.name = name
        self.example = example
        self.log = log
        self.checks: list[Check] = []
        self.ignored_until = 0.0
        self.should_run = False
        self.service: subprocess.Popen[bytes] | None = None
        self.is_closed = threading.Event()

        work = shared / name
        work.mkdir()
        work.chmod(0o777)
        endpoints = ",".join(map(endpoint_of, ADDRESSES))
        self.environment = {
            **example.environment,
            "ETCD_ENDPOINTS": endpoints,
            "ETCDCTL_ENDPOINTS": endpoints,
            "PLAYDEAD_COPY": name,
            "PLAYDEAD_ADDRESS": address,
            "PLAYDEAD_WORK": str(work),
            "PLAYDEAD_SHARED": str(shared),
        }

        self.connect(address)
        self.threads = [threading.Thread(target=self.keep_checking), threading.Thread(target=self.supervise)]
        for thread in self.threads:
            thread.start()

    def connect(self, address: str) -> None:
        subprocess.run(["ip", "netns", "add", self.name], check=True)
        ip("lab-switch", "link", "add", self.name, "up", "type", "veth", "peer", "eth0", "netns", self.name)
        ip(self.name, "address", "add", f"{address}/24", "dev", "eth0")
        ip(self.name, "link", "set", "eth0", "up")
        ip(self.name, "link", "set", "lo", "up")
        self.plug()

    def close(self) -> None:
        self.is_closed.set()
        for thread in self.threads:
            thread.join()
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

    def supervise(self) -> None:
        """The first process of a PID namespace ignores most signals, so it is a shell and not the program."""
        wrapper = ["unshare", "--pid", "--ipc", "--mount-proc", "--kill-child", "sh", "-c", '"$@"; exit', "sh"]
        while not self.is_closed.wait(RESTART_DELAY):
            if self.should_run:
                self.note("starting")
                self.service = self.spawn(wrapper, "./start.sh", self.log)
                while self.should_run and not self.is_closed.is_set() and self.service.poll() is None:
                    time.sleep(CHECK_INTERVAL)
                self.send(signal.SIGKILL)
                self.service.wait()
                self.note("ended")

    def succeeds(self, script: str) -> bool:
        check = self.spawn([], script, subprocess.DEVNULL)
        try:
            return check.wait(CHECK_TIMEOUT) == 0
        except subprocess.TimeoutExpired:
            os.killpg(check.pid, signal.SIGKILL)
            check.wait()
            return False

    def keep_checking(self) -> None:
        while not self.is_closed.wait(CHECK_INTERVAL):
            start = time.monotonic()
            leads = self.succeeds("./is-leader.sh") and start > self.ignored_until
            if leads != self.leads():
                self.note("leads" if leads else "does not lead")
            self.checks.append(Check(start, time.monotonic(), leads))

    def leads(self) -> bool:
        return bool(self.checks) and self.checks[-1].leads

    def was_observed_throughout(self) -> bool:
        return all(thread.is_alive() for thread in self.threads) and longest_pause(self.checks) < CHECK_TIMEOUT

    def is_ready(self) -> bool:
        return not (self.example.directory / "is-ready.sh").exists() or self.succeeds("./is-ready.sh")

    def members_in_use(self) -> list[str]:
        """Closed connections count too, because a client of the JSON gateway may not keep one open."""
        sockets = self.list_sockets()
        return [member for member, address in ADDRESSES.items() if address in sockets]

    def list_sockets(self) -> str:
        return subprocess.check_output(["ss", "-N", self.name, "-HOtani", "dst", MEMBERS], text=True)

    def busiest_member(self, seconds: float) -> str:
        """The member that sends the most segments in that time. Many clients connect to all, and use one."""
        before = count_segments(self.list_sockets())
        time.sleep(seconds)
        after = count_segments(self.list_sockets())
        return max(self.members_in_use(), key=lambda member: after[member] - before[member])

    def send(self, number: signal.Signals) -> None:
        if self.service is None or self.service.poll() is not None:
            return
        for pid in descendants(self.service.pid):
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    def start(self) -> None:
        self.should_run = True

    def kill(self) -> None:
        self.note("killed")
        self.should_run = False

    def freeze(self) -> None:
        self.note("frozen")
        self.send(signal.SIGSTOP)

    def thaw(self) -> None:
        self.note("thawed")
        self.ignored_until = time.monotonic() + THAW_TIME
        self.send(signal.SIGCONT)

    def unplug(self) -> None:
        self.note("unplugged")
        ip("lab-switch", "link", "set", self.name, "nomaster")

    def plug(self) -> None:
        self.note("plugged in")
        ip("lab-switch", "link", "set", self.name, "master", "br0")

    def abort_connections(self, duration: float) -> int:
        """Returns the number of aborted connections. New ones fail for `duration` seconds."""
        ip(self.name, "route", "add", "unreachable", MEMBERS)
        command = ["ss", "-N", self.name, "--no-header", "--kill", "--tcp", "dst", MEMBERS]
        aborted = subprocess.check_output(command, stderr=subprocess.DEVNULL).splitlines()
        time.sleep(duration)
        ip(self.name, "route", "delete", "unreachable", MEMBERS)
        return len(aborted)
