"""What is measured, and against which limits. The settings describe `--fixed` in examples/etcd, so change both."""

from dataclasses import dataclass

from etcd_tables.lab import ADDRESSES, endpoint_of
from etcd_tables.prepare import ROOT

INSTALLED = ROOT / "target/etcd-clients"

ENDPOINTS = [endpoint_of(member) for member in ADDRESSES]
# The libraries that take one endpoint start there.
FAILING_MEMBER = "etcd1"
FAILING_ENDPOINT = endpoint_of(FAILING_MEMBER)

OPERATIONS = {"put": "Request", "watch": "Watch", "lease": "Lease"}
VARIANTS = ["defaults", "fixed"]
# These affect only the drilled program.
DRILL_FAILURES = ["dead-process", "hung-process", "dead-host", "forgotten", "power-cycle"]
CLUSTER_FAILURES = ["no-quorum", "election"]
FAILURES = DRILL_FAILURES + CLUSTER_FAILURES
REAL_FAILURES = ["kill -9", "SIGSTOP", "link down", "power cycle", "peers blackholed", "leader's link down"]

IDLE_OPERATIONS = {"idle": "No calls", "watch": "A watch without events"}
IDLE_TIME = 60

# In seconds. The limit is the examples' lease TTL, and leaves room for Go's minimum keepalive of 10 s and its timeout.
FAILOVER_LIMIT = 15
DOWN = 20
RECOVERY_TIMEOUT = 15
# gRPC gives a reconnect 20 s, which blocks no call while another member works.
STUCK_LIMIT = 25
DRILL_LIMITS = [
    f"--down={DOWN}s",
    f"--notice-within={FAILOVER_LIMIT}s",
    f"--max-gap={FAILOVER_LIMIT}s",
    f"--stuck-within={STUCK_LIMIT}s",
    f"--timeout={RECOVERY_TIMEOUT}s",
]

FLAP_DOWN_MS = 200
FLAP_UP_MS = 300
FLAP_CYCLES = 120

# The lines that the examples print.
SUCCESS_PATTERN = "^(wrote|received|renewed) "
ERROR_PATTERN = "^error: "
LOST_LEASE = "error: the lease is lost"

CONTROL = "etcdctl"


@dataclass(frozen=True)
class Library:
    title: str
    settings: str
    # What `--fixed` does in its own code, because the library has no setting for it.
    own_code: str = ""
    own_code_operations: tuple[str, ...] = ()


ROTATION = "The library takes one endpoint, so the program connects to the next one after an error."
GRPC_CORE_SETTINGS = (
    "`timeout=1`, the metadata `hasleader=true`, and the gRPC options `grpc.keepalive_time_ms` 6000, "
    "`grpc.http2.ping_timeout_ms` 2000 and `grpc.http2.max_pings_without_data` 0"
)
# The keys are the directories in examples/etcd.
LIBRARIES = {
    "clientv3": Library(
        "Go clientv3",
        "A 1 s context deadline, `WithRequireLeader`, `DialKeepAliveTime` 10 s and `DialKeepAliveTimeout` 2 s",
        "After `ErrNoLeader`, the program repeats the request, or creates the watch again from its last revision.",
        ("put", "watch"),
    ),
    "python-etcd3": Library("python-etcd3", GRPC_CORE_SETTINGS, ROTATION, tuple(OPERATIONS)),
    "aetcd": Library("aetcd", GRPC_CORE_SETTINGS, ROTATION, tuple(OPERATIONS)),
    "etcd3gw": Library("etcd3gw", "`timeout=1`", ROTATION, tuple(OPERATIONS)),
    "node-etcd3": Library(
        "Node etcd3",
        "A 1 s `deadline` in `defaultCallOptions`, `grpc.keepalive_time_ms` 6000, `grpc.keepalive_timeout_ms` 2000, "
        "an interceptor that adds `hasleader=true`, a `faultHandling.host` circuit breaker that opens after one "
        "failure, and a constant `watchBackoff`",
        "The program resets the watch's start revision after each disconnect.",
        ("watch",),
    ),
    "etcd-client": Library(
        "Rust etcd-client",
        "`with_timeout` 1 s, `with_connect_timeout` 1 s, `with_keep_alive` 6 s, 2 s, "
        "`with_keep_alive_while_idle(false)` and `with_require_leader(true)`",
        "The program uses one endpoint for requests, and replaces it with `add_endpoint` and `remove_endpoint` after "
        "an error.",
        ("put",),
    ),
}


@dataclass(frozen=True)
class Program:
    """One row of a table."""

    library: str
    operation: str
    variant: str

    @property
    def name(self) -> str:
        return f"{self.library}-{self.operation}-{self.variant}"

    def command(self, endpoints: list[str]) -> list[str]:
        if self.library == CONTROL:
            return ["etcdctl", "--endpoints", ",".join(endpoints), "watch", "counter"]
        flags = ["--fixed"] if self.variant == "fixed" else []
        return [str(INSTALLED / self.library / "client"), *flags, self.operation, *endpoints]


CONTROL_WATCHER = Program(CONTROL, "watch", "defaults")


def programs(libraries: list[str], operations: list[str]) -> list[Program]:
    found = []
    for operation in operations:
        for library in libraries:
            found += [Program(library, operation, variant) for variant in VARIANTS]
    return found
