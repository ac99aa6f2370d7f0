"""Repeats a simulated round without drill and without playdead's rules. Run it under `in-lab`.

    python3 -m etcd_services.real PLAYDEAD PROGRAM VARIANT ROUND RECORD

It writes RECORD.log and RECORD.json. It does not know which member the service uses, so each member fails in turn.
"""

import json
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import TextIO

from etcd_tables.command import INTERRUPTED
from etcd_tables.lab import ADDRESSES, BLACKHOLE, KILL, UNPLUG, Failure, Lab, endpoint_of, others

from .catalog import Service
from .cluster import Cluster
from .example import Example, prepared
from .results import Cell, Run
from .trial import NotPassedError, Process, Trial, repeating, stop

FLAP_TIME = 2
# The last request of an outage has this long to write. An outage must last about as long as drill's, because the
# clients' backoff grows with it.
WRITE_TIME = 3


def each_member(trial: Trial) -> Iterator[str]:
    for member in ADDRESSES:
        trial.note(f"{member} fails next")
        trial.check_endpoints = [endpoint_of(other) for other in others(member)]
        yield member


def fail_followers(failure: Failure, lab: Lab, trial: Trial) -> None:
    """A member can be slow to rejoin. That fails the round too, but must not hide what the next member would show."""
    late_recovery = None
    for member in each_member(trial):
        lab.make_follower(member)
        if late_recovery:
            trial.require_recovery()
        with repeating(trial.require_always):
            failure.begin(lab, member)
            trial.require_failover(time.monotonic() + trial.example.limit)
            failure.end(lab, member)
            try:
                trial.require_recovery()
            except NotPassedError as error:
                late_recovery = error
    if late_recovery:
        raise late_recovery


def fail_leaders(lab: Lab, trial: Trial) -> None:
    for member in each_member(trial):
        lab.make_leader(member)
        UNPLUG.begin(lab, member)
        deadline = time.monotonic() + trial.example.limit
        lab.wait_for_new_leader(member)
        with repeating(trial.require_always):
            trial.require_failover(deadline)
            UNPLUG.end(lab, member)
            trial.require_recovery()


def flap_once(failure: Failure, lab: Lab, member: str) -> None:
    failure.begin(lab, member)
    time.sleep(FLAP_TIME)
    failure.end(lab, member)
    time.sleep(FLAP_TIME)


def flap_followers(failure: Failure, lab: Lab, trial: Trial) -> None:
    for member in each_member(trial):
        lab.make_follower(member)
        with repeating(trial.require_always):
            with repeating(partial(flap_once, failure, lab, member)):
                trial.require_short_gaps()
            trial.require_recovery()


def request_during_outage(trial: Trial, began: float) -> Process:
    """Returns the last request, whose write the service has missed."""
    deadline = began + trial.example.limit
    while time.monotonic() < deadline:
        trial.time_request(deadline)
    pending = trial.start_check()
    time.sleep(WRITE_TIME)
    return pending


def leave_alone(trial: Trial, begin: Callable[[], None], end: Callable[[], None]) -> None:
    began = time.monotonic()
    begin()
    with repeating(trial.require_always):
        pending = request_during_outage(trial, began)
        trial.require_check(trial.example.when_alone)
    end()
    with repeating(trial.require_always):
        trial.require_recovery(pending)


def all_silent(lab: Lab, trial: Trial) -> None:
    leave_alone(trial, partial(lab.act, "unplug", "agent"), partial(lab.act, "plug", "agent"))


def all_refused(_lab: Lab, trial: Trial) -> None:
    leave_alone(trial, trial.cluster.close_service_port, trial.cluster.open_service_port)


def long_outage(_lab: Lab, trial: Trial) -> None:
    """The examples' limits exceed their TTLs, so their leases expire by themselves."""

    def compact_and_open() -> None:
        trial.cluster.compact()
        trial.cluster.open_service_port()

    leave_alone(trial, trial.cluster.close_service_port, compact_and_open)


def measure_restart(trial: Trial) -> float:
    """From now on, the service is started again if it exits."""
    trial.stop_service()
    trial.may_exit = True
    trial.start_service()
    return trial.warm_up()


def start_member_down(lab: Lab, trial: Trial) -> None:
    """The host is off, and then boots. A member that is only plugged in again would add a spell of `no-quorum`."""
    start_duration = measure_restart(trial)
    for member in each_member(trial):
        lab.make_follower(member)
        trial.stop_service()
        UNPLUG.begin(lab, member)
        KILL.begin(lab, member)
        trial.start_service()
        trial.require_failover(time.monotonic() + start_duration + trial.example.limit)
        UNPLUG.end(lab, member)
        KILL.end(lab, member)
        trial.require_recovery()
        trial.require_always()


def start_alone(_lab: Lab, trial: Trial) -> None:
    start_duration = measure_restart(trial)
    trial.stop_service()
    trial.cluster.close_service_port()
    trial.start_service()
    pending = request_during_outage(trial, time.monotonic())
    trial.cluster.open_service_port()
    trial.require_recovery(pending, start_duration)
    trial.require_always()


@dataclass(frozen=True)
class Counterpart:
    title: str
    run: Callable[[Lab, Trial], None]


# In drill's private cluster, the other rounds are real already.
COUNTERPARTS = {
    "dead-process": Counterpart("`kill -9`", partial(fail_followers, KILL)),
    "dead-host": Counterpart("The member is unplugged", partial(fail_followers, UNPLUG)),
    "no-quorum": Counterpart("Blackhole routes to its peers", partial(fail_followers, BLACKHOLE)),
    "election": Counterpart("The leader is unplugged", fail_leaders),
    "flap-process": Counterpart("`kill -9` and a start, 2 s apart", partial(flap_followers, KILL)),
    "flap-host": Counterpart("Unplugged and plugged in, 2 s apart", partial(flap_followers, UNPLUG)),
    "all-refused": Counterpart("The members restart without the service's port", all_refused),
    "all-silent": Counterpart("The service is unplugged", all_silent),
    "long-outage": Counterpart("As for all-refused, with a compaction", long_outage),
    "start-member-down": Counterpart("The member is unplugged and killed", start_member_down),
    "start-alone": Counterpart("As for all-refused, before the start", start_alone),
}


def is_compared(service: Service, name: str, cell: Cell) -> bool:
    """Every simulated failure is compared, and every simulated pass with the defaults."""
    is_default_pass = service.variant == "defaults" and cell.count("passed") > 0
    return name in COUNTERPARTS and (is_default_pass or cell.count("failed") > 0)


def run_round(lab: Lab, example: Example, counterpart: Counterpart, log: TextIO) -> None:
    """Raises NotPassedError unless the service passes. `in-lab` removes the files and any remaining process."""
    work = Path(tempfile.mkdtemp())
    work.chmod(0o777)
    trial = Trial(example, Cluster(lab, example, work), str(work), log)
    try:
        trial.warm_up()
        counterpart.run(lab, trial)
    finally:
        stop(trial.service)


def main() -> None:
    playdead, program, variant, name, record = sys.argv[1:]
    with prepared(Service(program, variant), playdead) as example, open(f"{record}.log", "a") as log:
        try:
            run_round(Lab(playdead), example, COUNTERPARTS[name], log)
            run = Run("passed")
        except NotPassedError as error:
            run = error.run
    Path(f"{record}.json").write_text(json.dumps(asdict(run)))


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
