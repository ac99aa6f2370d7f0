"""The lab of a real failure, set up like drill's private cluster.

The checks must reach etcd while the service cannot, and no packet filter may tell them apart. So the service has its
own client port, which the members advertise, and the checks have a spare link to one member.
"""

import json
import subprocess
from pathlib import Path

from etcd_tables.lab import ADDRESSES, Lab, endpoint_of

from .catalog import INSTALLED
from .example import Example

LAB_DIRECTORY = Path("/var/lib/playdead/lab")
SERVICE_PORT = 2479
SPARE_ADDRESSES = {"agent": "10.78.0.10", "etcd1": "10.78.0.11"}
SPARE_ENDPOINT = f"{SPARE_ADDRESSES['etcd1']}:2379"
LOGIN = {"ETCDCTL_USER": "root", "ETCDCTL_PASSWORD": "lab-password"}


class Cluster:
    def __init__(self, lab: Lab, example: Example, certificates: Path) -> None:
        self.lab = lab
        self.certificates = certificates
        self.has_tls = example.has_tls
        self.login: dict[str, str] = {}
        self.commands = {member: (LAB_DIRECTORY / member / "command").read_text() for member in ADDRESSES}

        self.add_spare_link()
        if example.has_tls:
            self.issue_certificates()
        self.open_service_port()
        if example.has_auth:
            self.etcdctl("user", "add", ":".join(LOGIN.values()))
            self.etcdctl("role", "add", "root")
            self.etcdctl("user", "grant-role", "root", "root")
            self.etcdctl("auth", "enable")
            self.login = LOGIN

    def add_spare_link(self) -> None:
        self.lab.execute("agent", "ip", "link", "add", "spare", "type", "veth", "peer", "spare", "netns", "lab-etcd1")
        for node, address in SPARE_ADDRESSES.items():
            self.lab.execute(node, "ip", "address", "add", f"{address}/24", "dev", "spare")
            self.lab.execute(node, "ip", "link", "set", "spare", "up")

    def issue_certificates(self) -> None:
        signed = ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
        self.issue("ca")
        self.issue("client", *signed)
        for member, address in ADDRESSES.items():
            self.issue(member, *signed, "-addext", f"subjectAltName=IP:{address}")
        (self.certificates / "client.key").chmod(0o644)

    def issue(self, name: str, *options: str) -> None:
        command = ["openssl", "req", "-x509", "-newkey", "ed25519", "-noenc", "-subj", f"/O={name}", *options]
        command += ["-keyout", f"{name}.key", "-out", f"{name}.crt"]
        subprocess.run(command, cwd=self.certificates, capture_output=True, check=True)

    def service_url(self, member: str) -> str:
        return f"{'https' if self.has_tls else 'http'}://{ADDRESSES[member]}:{SERVICE_PORT}"

    def flags(self, member: str, has_service_port: bool) -> list[str]:
        flags = ["--bcrypt-cost=4", f"--advertise-client-urls={self.service_url(member)}"]
        if has_service_port:
            flags.append(f"--listen-client-urls=http://[::]:2379,{self.service_url(member)}")
        if self.has_tls:
            flags.append("--client-cert-auth")
            flags.append(f"--trusted-ca-file={self.certificates}/ca.crt")
            flags.append(f"--cert-file={self.certificates}/{member}.crt")
            flags.append(f"--key-file={self.certificates}/{member}.key")
        return flags

    def restart(self, *, has_service_port: bool) -> None:
        self.lab.act("kill", "all")
        for member, command in self.commands.items():
            (LAB_DIRECTORY / member / "command").write_text(command + "\n".join(self.flags(member, has_service_port)))
        self.lab.act("start", "all")
        self.lab.wait_for_quorum()

    def open_service_port(self) -> None:
        self.restart(has_service_port=True)

    def close_service_port(self) -> None:
        self.restart(has_service_port=False)

    def service_variables(self) -> dict[str, str]:
        variables = self.variables([f"{address}:{SERVICE_PORT}" for address in ADDRESSES.values()])
        if self.has_tls:
            variables["ETCDCTL_ENDPOINTS"] = ",".join(self.service_url(member) for member in ADDRESSES)
            variables["ETCDCTL_CACERT"] = f"{self.certificates}/ca.crt"
            variables["ETCDCTL_CERT"] = f"{self.certificates}/client.crt"
            variables["ETCDCTL_KEY"] = f"{self.certificates}/client.key"
        return variables

    def variables(self, endpoints: list[str]) -> dict[str, str]:
        return {"ETCD_ENDPOINTS": ",".join(endpoints), "ETCDCTL_ENDPOINTS": ",".join(endpoints), **self.login}

    def etcdctl(self, *arguments: str) -> str:
        variables = self.variables([endpoint_of(member) for member in ADDRESSES])
        return subprocess.check_output([INSTALLED / "bin/etcdctl", *arguments], env=variables, text=True)

    def compact(self) -> None:
        """A watch can still start at the compacted revision, so that must be later than the service's next one."""
        self.etcdctl("put", "filler", "")
        reply = json.loads(self.etcdctl("del", "filler", "--write-out=json"))
        self.etcdctl("compaction", str(reply["header"]["revision"]))

    def revoke_leases(self) -> None:
        _heading, *leases = self.etcdctl("lease", "list").splitlines()
        for lease in leases:
            try:
                self.etcdctl("lease", "revoke", lease)
            except subprocess.CalledProcessError:
                if lease in self.etcdctl("lease", "list"):
                    raise
