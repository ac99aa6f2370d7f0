"""Runs a job under the leader election of Kubernetes' Python client. Set FIXED=1 to add a local timer."""

import os
import signal
import time
import uuid
from pathlib import Path
from threading import Event

from kubernetes import config  # type: ignore[import-not-found]
from kubernetes.leaderelection import electionconfig, leaderelection  # type: ignore[import-not-found]
from kubernetes.leaderelection.resourcelock import leaselock  # type: ignore[import-not-found]

# The defaults of kube-controller-manager and controller-runtime.
LEASE_DURATION = 15
RENEW_DEADLINE = 10
RETRY_PERIOD = 2


def run_job() -> None:
    """Stands in for a job that runs until the process exits. is-leader.sh reads the file."""
    Path(os.environ["PLAYDEAD_WORK"], "leader.pid").write_text(f"{os.getpid()}\n")
    Event().wait()


class ElectionWithTimer(leaderelection.LeaderElection):  # type: ignore[misc]
    """The library's requests have no timeout, and it checks its deadline only between them.

    SIGALRM ends a leader before its lease can expire, and a standby whose request hangs.
    """

    is_leader = False

    def try_acquire_or_renew(self) -> bool:
        deadline = time.monotonic() + RENEW_DEADLINE
        if not self.is_leader:
            signal.alarm(RENEW_DEADLINE)
        if not super().try_acquire_or_renew():
            return False
        self.is_leader = True
        signal.setitimer(signal.ITIMER_REAL, deadline - time.monotonic())
        return True


config.load_kube_config()
election_config = electionconfig.Config(
    leaselock.LeaseLock("job", "default", uuid.uuid4()),
    lease_duration=LEASE_DURATION,
    renew_deadline=RENEW_DEADLINE,
    retry_period=RETRY_PERIOD,
    onstarted_leading=run_job,
    onstopped_leading=None,
)
# The job runs in a daemon thread, so it stops when run() returns.
if os.environ.get("FIXED"):
    ElectionWithTimer(election_config).run()
else:
    leaderelection.LeaderElection(election_config).run()
