"""What is measured. The settings describe what `$FIXED` does in examples/services, so change both.

A new folder needs an entry here and in `install`. Its checks must exit with 1 only for a violation, and with 2 if they
cannot read etcd.
"""

from dataclasses import dataclass

from etcd_tables.prepare import ROOT

EXAMPLES = ROOT / "examples/services"
INSTALLED = ROOT / "target/tools/services"

FAILOVER_ROUNDS = ["dead-process", "hung-process", "dead-host", "no-quorum", "election"]
REPEATED_ROUNDS = ["flap-process", "flap-host", "rolling-restart"]
OUTAGE_ROUNDS = ["all-refused", "all-silent", "all-restart", "majority-down", "long-outage", "restore"]
START_ROUNDS = ["start-member-down", "start-alone"]
ROUNDS = FAILOVER_ROUNDS + REPEATED_ROUNDS + OUTAGE_ROUNDS + START_ROUNDS
# Each group is one drill, so an interruption loses little. The slowest come first.
ROUND_GROUPS = [FAILOVER_ROUNDS, OUTAGE_ROUNDS, START_ROUNDS, REPEATED_ROUNDS]

VARIANTS = ["defaults", "fixed"]

# A round that has not passed runs this often. So does a real failure that disagrees with drill.
MAX_RUNS = 3


@dataclass(frozen=True)
class Program:
    title: str
    # Empty if we know no setting that helps.
    settings: str = ""
    # Whether works.sh writes a key, and waits until the program's watch has delivered it.
    has_watch: bool = False


# The keys are the directories in examples/services. The slowest come first.
PROGRAMS = {
    "kube-apiserver": Program("kube-apiserver", has_watch=True),
    "vault": Program("Vault"),
    "patroni": Program("Patroni", "`loop_wait: 5` and `retry_timeout: 5`", has_watch=True),
    "etcdctl-lock": Program(
        "etcdctl lock",
        "`--ttl 15 --keepalive-timeout 1s`, and a script that starts the job 3 s after it has the lock, and stops it "
        "when etcdctl exits",
    ),
    "traefik": Program(
        "Traefik",
        "The sysctls `tcp_keepalive_time=5`, `tcp_keepalive_intvl=1`, `tcp_keepalive_probes=3` and `tcp_retries2=4`",
        has_watch=True,
    ),
    "coredns": Program("CoreDNS", "The sysctl `tcp_retries2=4`"),
    "vip-manager": Program("vip-manager", has_watch=True),
}


@dataclass(frozen=True)
class Service:
    """A program with one set of settings."""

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
