"""What is measured. A cure describes what `$FIXED` does in examples/leaders, so change both."""

from dataclasses import dataclass

ROUNDS = ["leader-cut-off", "leader-no-quorum", "leader-frozen", "standby-cut-off", "both-alone", "leader-blips"]
# Every round runs in a drill, and under the real failure.
METHODS = ["drill", "real"]


@dataclass(frozen=True)
class Program:
    title: str
    # In seconds. Only the real runs need it, because drill reads it from etcd.
    ttl: int
    loss_signal: str
    # Empty if the folder has no fixed variant.
    cure: str = ""
    fixed_ttl: int | None = None
    user: str = "root"


TIMER = "A 1 s timeout, and an alarm 7 s after the last renewal"

# The keys are the directories in examples/leaders. The slowest come first.
PROGRAMS = {
    "patroni": Program("Patroni", 30, "Built in", user="nobody"),
    "vault": Program("Vault", 15, "Built in"),
    "etcdctl-lock": Program(
        "etcdctl lock",
        10,
        "**None** while it runs a command",
        "`--ttl 15 --keepalive-timeout 1s`. A script starts the job 3 s late, and stops it when etcdctl exits",
        fixed_ttl=15,
    ),
    "clientv3": Program("Go clientv3", 10, "`Session.Done()`", "The winner waits 2 s"),
    "python-etcd3": Program("python-etcd3", 10, "Polling `is_acquired()`", TIMER),
    "aetcd": Program("aetcd", 10, "Polling `is_acquired()`", TIMER),
    "etcd3gw": Program("etcd3gw", 10, "Polling `is_acquired()`", TIMER),
    "tooz": Program("tooz", 10, "**None** with the etcd driver", TIMER),
    "node-etcd3": Program(
        "Node etcd3", 10, "The campaign's `error` event", "An exit after an error, or 8 s after the last renewal"
    ),
    "etcd-client": Program(
        "Rust etcd-client", 10, "The reply to the program's own renewal", "An exit 8 to 9 s after the last renewal"
    ),
}


@dataclass(frozen=True)
class Service:
    """A program as its documentation shows it, or with its cure."""

    program: str
    is_fixed: bool

    @property
    def name(self) -> str:
        return f"{self.program}-fixed" if self.is_fixed else self.program

    @property
    def ttl(self) -> int:
        program = PROGRAMS[self.program]
        return program.fixed_ttl if self.is_fixed and program.fixed_ttl else program.ttl


def services(programs: list[str]) -> list[Service]:
    found = []
    for program in programs:
        found.append(Service(program, is_fixed=False))
        if PROGRAMS[program].cure:
            found.append(Service(program, is_fixed=True))
    return found
