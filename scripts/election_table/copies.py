"""One copy of a program, with a supervisor that restarts it and a thread that checks whether it leads."""

import math
import re
import signal
import subprocess
import threading
import time
from collections import Counter

from etcd_tables.lab import ADDRESSES

from .host import Host
from .servers import Etcd, Server
from .terms import Check, longest_pause

CHECK_INTERVAL = 0.1
CHECK_TIMEOUT = 3
RESTART_DELAY = 1
# As in drill, a copy has this long after a start to remove its stale files, and after a freeze to notice a loss.
START_TIME = 1
THAW_TIME = 5
# Unlike an unreachable route, this lets the resets of the aborted connections reach the server.
REFUSE_CONNECTIONS = """
table ip blip {
    chain output { type filter hook output priority 0; ip daddr %s tcp flags == syn reject with tcp reset; }
}
"""


def count_segments(sockets: str) -> Counter[str]:
    """How many segments with data each member has sent, by the lines of `ss -Oi`."""
    counts: Counter[str] = Counter()
    for member, address in ADDRESSES.items():
        counts[member] = sum(map(int, re.findall(rf"{re.escape(address)}.* data_segs_in:(\d+)", sockets)))
    return counts


class Copy:
    def __init__(self, host: Host, server: Etcd | Server) -> None:
        self.host = host
        self.server = server
        self.checks: list[Check] = []
        self.ignored_until = 0.0
        self.should_run = False
        self.is_closed = threading.Event()
        self.threads = [threading.Thread(target=self.keep_checking), threading.Thread(target=self.supervise)]
        for thread in self.threads:
            thread.start()

    def close(self) -> None:
        self.is_closed.set()
        for thread in self.threads:
            thread.join()
        self.host.close()

    def supervise(self) -> None:
        while not self.is_closed.wait(RESTART_DELAY):
            if self.should_run:
                self.ignored_until = time.monotonic() + START_TIME
                self.host.start_program("./start.sh")
                while self.should_run and not self.is_closed.is_set() and self.host.is_running():
                    time.sleep(CHECK_INTERVAL)
                self.host.kill_program()
                self.host.note("ended")

    def check(self) -> bool:
        """The check joins the copy's PID namespace, where the number in a pid file has its meaning."""
        if self.host.program is None or not self.host.is_running() or time.monotonic() < self.ignored_until:
            return False
        namespaces = f"/proc/{self.host.program.pid}/ns"
        wrapper = ["nsenter", f"--pid={namespaces}/pid_for_children", f"--mount={namespaces}/mnt", "--wd=."]
        return self.host.succeeds(wrapper, "./is-leader.sh", CHECK_TIMEOUT)

    def keep_checking(self) -> None:
        while not self.is_closed.wait(CHECK_INTERVAL):
            start = time.monotonic()
            leads = self.check()
            if leads != self.leads():
                self.host.note("leads" if leads else "does not lead")
            self.checks.append(Check(start, time.monotonic(), leads))

    def leads(self) -> bool:
        return bool(self.checks) and self.checks[-1].leads

    def was_observed_throughout(self) -> bool:
        return all(thread.is_alive() for thread in self.threads) and longest_pause(self.checks) < CHECK_TIMEOUT

    def is_ready(self) -> bool:
        if not self.list_sockets():
            return False
        return not self.host.has_script("is-ready.sh") or self.host.succeeds([], "./is-ready.sh", CHECK_TIMEOUT)

    def list_sockets(self) -> str:
        selection = ["state", self.server.SOCKET_STATE, "dst", self.server.NETWORK]
        return subprocess.check_output(["ss", "-N", self.host.name, "-HOtni", *selection], text=True)

    def busiest_member(self, seconds: float) -> str:
        """The etcd member that sends the most segments in that time. Many clients connect to all, and use one."""
        before = count_segments(self.list_sockets())
        time.sleep(seconds)
        sockets = self.list_sockets()
        after = count_segments(sockets)
        in_use = [member for member, address in ADDRESSES.items() if address in sockets]
        return max(in_use, key=lambda member: after[member] - before[member])

    def start(self) -> None:
        self.should_run = True

    def kill(self) -> None:
        self.host.note("killed")
        self.should_run = False
        self.host.kill_program()

    def freeze(self) -> None:
        self.host.note("frozen")
        self.ignored_until = math.inf
        self.host.send(signal.SIGSTOP)

    def thaw(self) -> None:
        self.host.note("thawed")
        self.ignored_until = time.monotonic() + THAW_TIME
        self.host.send(signal.SIGCONT)

    def abort_connections(self, duration: float) -> int:
        """Returns the number of aborted connections. New ones are refused for `duration` seconds."""
        self.host.run_nft(REFUSE_CONNECTIONS % self.server.NETWORK)
        command = ["ss", "-N", self.host.name, "--no-header", "--kill", "--tcp", "dst", self.server.NETWORK]
        aborted = subprocess.check_output(command, stderr=subprocess.DEVNULL).splitlines()
        time.sleep(duration)
        self.host.run_nft("delete table ip blip")
        return len(aborted)
