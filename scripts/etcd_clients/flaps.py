"""The two ways to keep disconnecting one watcher. Each counts the connections that it closed, as evidence of a hit."""

import json
import os
import signal
import subprocess
import time
from pathlib import Path

from etcd_tables.lab import wait_until

from .catalog import ENDPOINTS, FAILING_ENDPOINT, FLAP_CYCLES, FLAP_DOWN_MS, FLAP_UP_MS


class SimulatedFlap:
    """playdead's flap, scoped to the watcher."""

    def __init__(self, playdead: str, log: Path) -> None:
        self.playdead = playdead
        self.log = log
        self.endpoints = ENDPOINTS

    def run(self, watcher_pid: int) -> int:
        command = [self.playdead, "flap", "dead-process", *ENDPOINTS, f"--scope=pid:{watcher_pid}", "--json"]
        command += [f"--down={FLAP_DOWN_MS}ms", f"--up={FLAP_UP_MS}ms", f"--cycles={FLAP_CYCLES}"]
        finished = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        self.log.write_text(finished.stdout + finished.stderr)
        if finished.returncode != 0:
            return 0
        report = json.loads(finished.stdout)
        return int(report["connections_ended"]) if report["verdict"] == "tested" else 0


class ProxyFlap:
    """Really kills and restarts a proxy that only this watcher uses. etcd itself cannot restart that quickly.

    The last proxy ends with the run's PID namespace.
    """

    def __init__(self, port: int) -> None:
        self.port = port
        self.endpoints = [f"127.0.0.{host}:{port}" for host in (1, 2, 3)]
        self.proxy = self.start_proxy()
        wait_until(self.is_listening, timeout=10)

    def start_proxy(self) -> subprocess.Popen[bytes]:
        command = ["socat", f"TCP4-LISTEN:{self.port},reuseaddr,fork,nodelay", f"TCP4:{FAILING_ENDPOINT},nodelay"]
        return subprocess.Popen(command, stderr=subprocess.DEVNULL, start_new_session=True)

    def is_listening(self) -> bool:
        return bool(subprocess.check_output(["ss", "--no-header", "--listening", "--tcp", "sport", f":{self.port}"]))

    def kill_proxy(self) -> int:
        """socat has one child per connection."""
        pid = self.proxy.pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        os.killpg(pid, signal.SIGKILL)
        self.proxy.wait()
        return len(children)

    def run(self, _watcher_pid: int) -> int:
        closed_connections = 0
        for _ in range(FLAP_CYCLES):
            closed_connections += self.kill_proxy()
            time.sleep(FLAP_DOWN_MS / 1000)
            self.proxy = self.start_proxy()
            time.sleep(FLAP_UP_MS / 1000)
        return closed_connections
