"""What is measured. The settings describe what `$FIXED` does in examples/services, so change both."""

from dataclasses import dataclass

from etcd_tables.prepare import ROOT

EXAMPLES = ROOT / "examples/services"
INSTALLED = ROOT / "target/tools/services"

MEMBER_ROUNDS = ["dead-process", "hung-process", "dead-host", "no-quorum", "election", "flap-process", "flap-host"]
CLUSTER_ROUNDS = ["all-refused", "all-silent", "all-restart"]
ROUNDS = MEMBER_ROUNDS + CLUSTER_ROUNDS

# A cell that has not passed runs this often.
MAX_RUNS = 3


@dataclass(frozen=True)
class Program:
    title: str
    # Empty if no setting helps.
    settings: str = ""


# The keys are the directories in examples/services. The slowest come first.
PROGRAMS = {
    "kube-apiserver": Program("kube-apiserver"),
    "patroni": Program("Patroni", "`loop_wait: 5` and `retry_timeout: 5`"),
    "etcdctl-lock": Program(
        "etcdctl lock",
        "`--ttl 15 --keepalive-timeout 1s`, and a script that starts the job 3 s after it has the lock, and stops it "
        "when etcdctl exits",
    ),
    "traefik": Program(
        "Traefik",
        "The sysctls `tcp_keepalive_time=5`, `tcp_keepalive_intvl=1`, `tcp_keepalive_probes=3` and `tcp_retries2=4`",
    ),
    "coredns": Program("CoreDNS", "The sysctl `tcp_retries2=4`"),
    "vip-manager": Program("vip-manager"),
}


@dataclass(frozen=True)
class Service:
    """One row of a table."""

    program: str
    variant: str

    @property
    def name(self) -> str:
        return f"{self.program}-{self.variant}"


def services(programs: list[str]) -> list[Service]:
    found = []
    for program in programs:
        found.append(Service(program, "defaults"))
        if PROGRAMS[program].settings:
            found.append(Service(program, "fixed"))
    return found
