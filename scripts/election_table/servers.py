"""What holds the lock in a real run: the lab's etcd cluster, or the server of a folder in examples/servers."""

import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import ClassVar, TextIO

from etcd_tables.lab import ADDRESSES, Lab, endpoint_of, wait_until

from .example import Example
from .host import SWITCH, Host, ip

ADDRESS = "10.77.0.20"
ENDPOINTS = ",".join(map(endpoint_of, ADDRESSES))
START_TIMEOUT = 120
SCRIPT_TIMEOUT = 30
# The namespace tracks connections only from the moment that a rule needs it, so the firewall knows no earlier one.
FIREWALL = """
table inet firewall {
    chain input { type filter hook input priority 0; iifname eth0 ct state invalid drop; }
    chain output { type filter hook output priority 0; oifname eth0 ct state invalid drop; }
}
"""


class Etcd:
    NETWORK = "10.77.0.8/29"
    # A client of the JSON gateway may not keep a connection open.
    SOCKET_STATE = "all"
    VARIABLES: ClassVar = {"ETCD_ENDPOINTS": ENDPOINTS, "ETCDCTL_ENDPOINTS": ENDPOINTS}

    def __init__(self, playdead: str) -> None:
        self.lab = Lab(playdead)

    def kill(self) -> None:
        self.lab.act("kill", "all")

    def start(self) -> None:
        self.lab.act("start", "all")
        self.lab.wait_for_quorum()


class Server:
    NETWORK = f"{ADDRESS}/32"
    SOCKET_STATE = "established"
    VARIABLES: ClassVar = {"PLAYDEAD_SERVER": ADDRESS}

    def __init__(self, host: Host) -> None:
        self.host = host

    def kill(self) -> None:
        self.host.note("killed")
        self.host.kill_program()

    def start(self) -> None:
        self.host.start_program("./server.sh")
        if not wait_until(self.is_up, START_TIMEOUT):
            raise RuntimeError("the server did not start")
        self.host.note("up")

    def is_up(self) -> bool:
        if not subprocess.check_output(["ss", "-N", self.host.name, "-Htln", "not", "src", "127.0.0.1"]):
            return False
        return self.succeeds_if_present("ready.sh")

    def succeeds_if_present(self, script: str) -> bool:
        return not self.host.has_script(script) or self.host.succeeds([], f"./{script}", SCRIPT_TIMEOUT)

    def start_firewall(self) -> None:
        """Like a firewall that has lost its state, it drops every connection whose SYN it has not seen."""
        self.host.note("starting a firewall")
        # This loads conntrack's module, without which the setting does not exist.
        subprocess.run(["nft", "--check", "--file", "-"], input=FIREWALL, text=True, check=True)
        setting = "net.netfilter.nf_conntrack_tcp_loose=0"
        subprocess.run(["ip", "netns", "exec", self.host.name, "sysctl", "--quiet", setting], check=True)
        self.host.run_nft(FIREWALL)


@contextmanager
def running_server(example: Example, shared: Path, log: TextIO) -> Iterator[Server]:
    """Also creates the switch. The mount namespace of scripts/isolate keeps the hosts file private."""
    hosts = shared / "hosts"
    hosts.write_text(f"{Path('/etc/hosts').read_text()}\n{ADDRESS} server\n")
    subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
    subprocess.run(["ip", "netns", "add", SWITCH], check=True)
    try:
        ip(SWITCH, "link", "add", "br0", "up", "type", "bridge")
        with closing(Host("server", ADDRESS, example, shared, log)) as host:
            server = Server(host)
            server.start()
            if not server.succeeds_if_present("setup.sh"):
                raise RuntimeError("setup.sh failed")
            yield server
    finally:
        subprocess.run(["ip", "netns", "delete", SWITCH], check=True)
