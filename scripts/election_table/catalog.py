"""What is measured. A cure describes what `$FIXED` does in the example, so change both."""

from dataclasses import dataclass

ETCD = "etcd"
# The others are the directories in examples/servers.
SERVERS = [ETCD, "redis", "postgresql", "zookeeper", "consul", "kube-apiserver"]
COMMON_ROUNDS = ["leader-frozen", "standby-cut-off", "both-alone", "leader-blips"]
ETCD_ROUNDS = ["leader-cut-off", "leader-no-quorum", *COMMON_ROUNDS]
SERVER_ROUNDS = [
    "leader-cut-off",
    *COMMON_ROUNDS,
    "server-restart",
    "cut-and-restart",
    "both-forgotten",
    "leader-restarts",
    "three-copies",
]
ROUNDS = list(dict.fromkeys(ETCD_ROUNDS + SERVER_ROUNDS))
METHODS = ["drill", "real"]


def rounds_of(server: str) -> list[str]:
    return ETCD_ROUNDS if server == ETCD else SERVER_ROUNDS


@dataclass(frozen=True)
class Program:
    title: str
    # In seconds. Only the real runs need it, because drill reads it from etcd or from drill.sh.
    ttl: int
    loss_signal: str
    # Empty if the folder has no fixed variant.
    cure: str = ""
    fixed_ttl: int | None = None
    user: str = "root"
    server: str = ETCD


TIMER = "A 1 s timeout, and an alarm 7 s after the last renewal"
TIMER_AND_WAIT = "A 2 s timeout, an exit 7 s after the last renewal, and a winner that waits for that long"
SESSION_TIMER = "`idle_session_timeout`, an alarm 7 s after the last query, and a winner that waits for that long"
EARLY_EXIT = "An exit when the connection is lost"
LEASE_TIMER = "An exit 10 s after the last renewal"

# A key is a directory in examples/leaders, or a `$CLIENT` of a directory in examples/servers.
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
    "redis-py": Program("redis-py", 10, "The program's own `reacquire()`", TIMER_AND_WAIT, server="redis"),
    "python-redis-lock": Program("python-redis-lock", 10, "**None**", TIMER_AND_WAIT, server="redis"),
    "redlock": Program("redlock", 10, "An `AbortSignal`", TIMER_AND_WAIT, server="redis"),
    "redis-semaphore": Program("redis-semaphore", 10, "`onLockLost`", TIMER_AND_WAIT, server="redis"),
    "psycopg": Program(
        "Unchecked lock (psycopg)",
        10,
        "**None**: the job has other connections",
        SESSION_TIMER,
        user="nobody",
        server="postgresql",
    ),
    "django-pglock": Program(
        "django-pglock", 10, "An error in the job's next query", SESSION_TIMER, user="nobody", server="postgresql"
    ),
    "kazoo": Program("kazoo", 11, "**None** without a listener", EARLY_EXIT, server="zookeeper"),
    "curator": Program("Curator", 11, "`notLeader()`", server="zookeeper"),
    "go-zookeeper": Program(
        "go-zookeeper", 11, "`StateExpired`", f"{EARLY_EXIT}, or after 10 s without a session", server="zookeeper"
    ),
    "consul-lock": Program(
        "consul lock", 45, "Built in", "The job reads its lock every 2 s, with a 5 s timeout", server="consul"
    ),
    "kubernetes-python": Program("Python client", 17, "`run()` returns", LEASE_TIMER, server="kube-apiserver"),
    "client-go": Program("client-go", 17, "`OnStoppedLeading`", LEASE_TIMER, server="kube-apiserver"),
}


def programs_of(server: str) -> list[str]:
    return [name for name, program in PROGRAMS.items() if program.server == server]


def folder_of(program: str) -> str:
    server = PROGRAMS[program].server
    return f"examples/leaders/{program}" if server == ETCD else f"examples/servers/{server}"


@dataclass(frozen=True)
class Service:
    """A program without its cure, or with it."""

    program: str
    is_fixed: bool

    @property
    def name(self) -> str:
        return f"{self.program}-fixed" if self.is_fixed else self.program

    @property
    def server(self) -> str:
        return PROGRAMS[self.program].server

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
