"""Repeats a round without drill and without playdead's rules. Run it under `in-lab`.

    python3 -m etcd_leaders.real PLAYDEAD SERVICE ROUND RECORD

It writes RECORD.log, and RECORD.json if there is a verdict. The failures last as long as drill's.
"""

import sys
import tempfile
import time
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from etcd_tables.command import INTERRUPTED
from etcd_tables.lab import Lab, wait_until

from .catalog import PROGRAMS, services
from .example import prepared
from .host import Host, ip
from .results import Run, save_run
from .terms import overlap

START_TIMEOUT = 90
# In seconds.
SETTLE_TIME = 3
AFTER_TAKEOVER = 4
TAKEOVER_MARGIN = 15
OUTAGE_MARGIN = 5
WATCH_MARGIN = 10
BLIP = 0.2
BLIP_PERIOD = 2.8


class BrokenRuleError(Exception):
    """Ends a round. Its argument is drill's code for the rule."""


class NoVerdictError(Exception):
    """Ends a round that proves nothing, unless both copies have led. Its argument is the reason."""


@dataclass(frozen=True)
class Pair:
    lab: Lab
    # The roles before the failure.
    leader: Host
    standby: Host
    ttl: int

    def start(self) -> None:
        self.leader.start()
        if not wait_until(self.leader.leads, START_TIMEOUT):
            raise NoVerdictError("the first copy did not lead")
        self.standby.start()
        if not wait_until(lambda: bool(self.standby.members_in_use()) and self.standby.is_ready(), START_TIMEOUT):
            raise NoVerdictError("the second copy did not become ready")
        time.sleep(SETTLE_TIME)
        if not self.leader.leads() or self.standby.leads():
            raise NoVerdictError("the leader changed before the failure")

    def require_leader(self) -> None:
        if not wait_until(lambda: self.leader.leads() or self.standby.leads(), TAKEOVER_MARGIN - WATCH_MARGIN):
            raise BrokenRuleError("no-leader")

    def require_takeover(self, host: Host) -> None:
        if not wait_until(host.leads, self.ttl + TAKEOVER_MARGIN):
            raise BrokenRuleError("no-leader")
        if wait_until(lambda: not host.leads(), AFTER_TAKEOVER):
            raise NoVerdictError("the takeover did not last")

    def watch_and_kill(self) -> None:
        """Some defects appear only when the killed leader returns."""
        time.sleep(self.ttl + WATCH_MARGIN)
        self.require_leader()
        victim = self.leader if self.leader.leads() else self.standby
        survivor = self.standby if victim is self.leader else self.leader
        if survivor.leads():
            raise NoVerdictError("there is no standby")
        if not wait_until(survivor.is_ready, START_TIMEOUT):
            raise BrokenRuleError("not-rejoined")

        victim.kill()
        self.require_takeover(survivor)
        victim.start()
        if not wait_until(victim.is_ready, START_TIMEOUT):
            raise BrokenRuleError("not-rejoined")
        time.sleep(WATCH_MARGIN)
        self.require_leader()


def leader_cut_off(pair: Pair) -> None:
    pair.leader.unplug()
    pair.require_takeover(pair.standby)
    pair.leader.plug()
    pair.watch_and_kill()


def leader_no_quorum(pair: Pair) -> None:
    """The leader and the member that it uses most move to a switch of their own."""
    member = pair.leader.busiest_member(pair.ttl)
    ip("lab-switch", "link", "add", "minority", "up", "type", "bridge")
    pair.leader.note(f"cut off with {member}")
    for port in (member, pair.leader.name):
        ip("lab-switch", "link", "set", port, "master", "minority")
    pair.require_takeover(pair.standby)
    time.sleep(WATCH_MARGIN)
    ip("lab-switch", "link", "set", member, "master", "br0")
    pair.leader.plug()
    pair.watch_and_kill()


def leader_frozen(pair: Pair) -> None:
    pair.leader.freeze()
    pair.require_takeover(pair.standby)
    pair.leader.thaw()
    pair.watch_and_kill()


def standby_cut_off(pair: Pair) -> None:
    pair.standby.unplug()
    time.sleep(pair.ttl + OUTAGE_MARGIN)
    pair.standby.plug()
    pair.watch_and_kill()


def both_alone(pair: Pair) -> None:
    pair.lab.act("kill", "all")
    time.sleep(2 * pair.ttl + OUTAGE_MARGIN)
    pair.lab.act("start", "all")
    pair.lab.wait_for_quorum()
    pair.watch_and_kill()


def leader_blips(pair: Pair) -> None:
    end = time.monotonic() + 2 * pair.ttl
    aborted = 0
    while time.monotonic() < end:
        aborted += pair.leader.abort_connections(BLIP)
        time.sleep(BLIP_PERIOD - BLIP)
    if not aborted:
        raise NoVerdictError("ss aborted no connection; it needs CONFIG_INET_DIAG_DESTROY")

    time.sleep(pair.ttl)
    if any(check.leads for check in pair.standby.checks):
        raise BrokenRuleError("needless-takeover")
    if not pair.leader.leads():
        raise BrokenRuleError("no-leader")


COUNTERPARTS = {
    "leader-cut-off": leader_cut_off,
    "leader-no-quorum": leader_no_quorum,
    "leader-frozen": leader_frozen,
    "standby-cut-off": standby_cut_off,
    "both-alone": both_alone,
    "leader-blips": leader_blips,
}


def run_round(pair: Pair, name: str) -> Run | None:
    """Two leaders are evidence enough. Every other result needs a whole round without a pause."""
    run: Run | None = Run("ok")
    try:
        pair.start()
        COUNTERPARTS[name](pair)
    except BrokenRuleError as error:
        run = Run(str(error))
    except NoVerdictError as error:
        pair.leader.note(f"no verdict: {error}")
        run = None

    if both_led := overlap(pair.leader.checks, pair.standby.checks):
        return Run("two-leaders", both_led)
    return run if pair.leader.was_observed_throughout() and pair.standby.was_observed_throughout() else None


def main() -> None:
    playdead, service_name, name, record = sys.argv[1:]
    service = next(service for service in services(list(PROGRAMS)) if service.name == service_name)
    # `in-lab` removes the files.
    shared = Path(tempfile.mkdtemp())
    shared.chmod(0o777)
    with (
        prepared(service, playdead) as example,
        open(f"{record}.log", "a") as log,
        closing(Host("copy1", "10.77.0.21", example, shared, log)) as first,
        closing(Host("copy2", "10.77.0.22", example, shared, log)) as second,
    ):
        pair = Pair(Lab(playdead), first, second, example.ttl)
        if run := run_round(pair, name):
            save_run(run, Path(record))


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
