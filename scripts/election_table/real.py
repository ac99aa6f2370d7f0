"""Repeats a round without drill and without playdead's rules. Run it under scripts/isolate, and for etcd
under `in-lab`.

    python3 -m election_table.real PLAYDEAD SERVICE ROUND RECORD

It writes RECORD.log, and RECORD.json if there is a verdict. The failures last as long as drill's.
"""

import itertools
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from pathlib import Path

from etcd_tables.command import INTERRUPTED
from etcd_tables.lab import wait_until

from .catalog import ETCD, PROGRAMS, services
from .copies import Copy
from .example import prepared
from .host import SWITCH, Host, ip
from .results import Run, save_run
from .servers import Etcd, Server, running_server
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
    server: Etcd | Server
    # The roles before the failure.
    leader: Copy
    standby: Copy
    # It runs only in `three-copies`.
    third: Copy
    ttl: int

    @property
    def copies(self) -> list[Copy]:
        return [self.leader, self.standby, self.third]

    def leaders(self) -> list[Copy]:
        return [copy for copy in self.copies if copy.leads()]

    def start(self) -> None:
        self.leader.start()
        if not wait_until(self.leader.leads, START_TIMEOUT):
            raise NoVerdictError("the first copy did not lead")
        self.add_standby(self.standby)

    def add_standby(self, copy: Copy) -> None:
        copy.start()
        if not wait_until(copy.is_ready, START_TIMEOUT):
            raise NoVerdictError(f"{copy.host.name} did not become ready")
        time.sleep(SETTLE_TIME)
        if not self.leader.leads() or copy.leads():
            raise NoVerdictError("the leader changed before the failure")

    def require_leader(self) -> None:
        if not wait_until(lambda: bool(self.leaders()), TAKEOVER_MARGIN - WATCH_MARGIN):
            raise BrokenRuleError("no-leader")

    def require_takeover(self, *standbys: Copy) -> None:
        def has_taken_over() -> bool:
            return any(copy.leads() for copy in standbys)

        if not wait_until(has_taken_over, self.ttl + TAKEOVER_MARGIN):
            raise BrokenRuleError("no-leader")
        if wait_until(lambda: not has_taken_over(), AFTER_TAKEOVER):
            raise NoVerdictError("the takeover did not last")

    def watch_and_kill(self) -> None:
        """Some defects appear only when the killed leader returns."""
        time.sleep(self.ttl + WATCH_MARGIN)
        self.require_leader()
        leaders = self.leaders()
        if len(leaders) != 1:
            raise NoVerdictError("the leader is changing")
        victim = leaders[0]
        survivors = [copy for copy in self.copies if copy.should_run and copy is not victim]
        if not wait_until(lambda: all(copy.is_ready() for copy in survivors), START_TIMEOUT):
            raise BrokenRuleError("not-rejoined")

        victim.kill()
        self.require_takeover(*survivors)
        victim.start()
        if not wait_until(victim.is_ready, START_TIMEOUT):
            raise BrokenRuleError("not-rejoined")
        time.sleep(WATCH_MARGIN)
        self.require_leader()


def leader_cut_off(pair: Pair) -> None:
    pair.leader.host.unplug()
    pair.require_takeover(pair.standby)
    pair.leader.host.plug()
    pair.watch_and_kill()


def leader_no_quorum(pair: Pair) -> None:
    """The leader and the member that it uses most move to a switch of their own."""
    member = pair.leader.busiest_member(pair.ttl)
    ip(SWITCH, "link", "add", "minority", "up", "type", "bridge")
    pair.leader.host.note(f"cut off with {member}")
    for port in (member, pair.leader.host.name):
        ip(SWITCH, "link", "set", port, "master", "minority")
    pair.require_takeover(pair.standby)
    time.sleep(WATCH_MARGIN)
    ip(SWITCH, "link", "set", member, "master", "br0")
    pair.leader.host.plug()
    pair.watch_and_kill()


def leader_frozen(pair: Pair) -> None:
    pair.leader.freeze()
    pair.require_takeover(pair.standby)
    pair.leader.thaw()
    pair.watch_and_kill()


def standby_cut_off(pair: Pair) -> None:
    pair.standby.host.unplug()
    time.sleep(pair.ttl + OUTAGE_MARGIN)
    pair.standby.host.plug()
    pair.watch_and_kill()


def both_alone(pair: Pair) -> None:
    pair.server.kill()
    time.sleep(2 * pair.ttl + OUTAGE_MARGIN)
    pair.server.start()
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
    pair.require_leader()
    # On another server, a lock can belong to a connection.
    if isinstance(pair.server, Etcd) and any(check.leads for check in pair.standby.checks):
        raise BrokenRuleError("needless-takeover")


def server_restart(pair: Pair) -> None:
    pair.server.kill()
    pair.server.start()
    pair.watch_and_kill()


def cut_and_restart(pair: Pair) -> None:
    pair.leader.host.unplug()
    pair.server.kill()
    pair.server.start()
    pair.require_takeover(pair.standby)
    pair.leader.host.plug()
    pair.watch_and_kill()


def both_forgotten(pair: Pair) -> None:
    if not isinstance(pair.server, Server):
        raise NoVerdictError("etcd's hosts have no firewall")
    pair.server.start_firewall()
    time.sleep(pair.ttl)
    pair.watch_and_kill()


def leader_restarts(pair: Pair) -> None:
    pair.leader.kill()
    pair.leader.start()
    pair.watch_and_kill()


def three_copies(pair: Pair) -> None:
    pair.add_standby(pair.third)
    pair.standby.kill()
    time.sleep(pair.ttl + OUTAGE_MARGIN)
    pair.add_standby(pair.standby)
    pair.watch_and_kill()


COUNTERPARTS = {
    "leader-cut-off": leader_cut_off,
    "leader-no-quorum": leader_no_quorum,
    "leader-frozen": leader_frozen,
    "standby-cut-off": standby_cut_off,
    "both-alone": both_alone,
    "leader-blips": leader_blips,
    "server-restart": server_restart,
    "cut-and-restart": cut_and_restart,
    "both-forgotten": both_forgotten,
    "leader-restarts": leader_restarts,
    "three-copies": three_copies,
}


def run_round(pair: Pair, name: str) -> Run | None:
    """Two leaders are evidence enough. Every other result needs a live server, and a round without a pause."""
    run: Run | None = Run("ok")
    try:
        pair.start()
        COUNTERPARTS[name](pair)
    except BrokenRuleError as error:
        run = Run(str(error))
    except NoVerdictError as error:
        pair.leader.host.note(f"no verdict: {error}")
        run = None

    if both_led := sum(overlap(one.checks, other.checks) for one, other in itertools.combinations(pair.copies, 2)):
        return Run("two-leaders", both_led)
    if isinstance(pair.server, Server) and not pair.server.host.is_running():
        return None
    return run if all(copy.was_observed_throughout() for copy in pair.copies) else None


def main() -> None:
    playdead, service_name, name, record = sys.argv[1:]
    service = next(service for service in services(list(PROGRAMS)) if service.name == service_name)
    with ExitStack() as stack:
        log = stack.enter_context(open(f"{record}.log", "a"))
        shared = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        shared.chmod(0o777)
        example = stack.enter_context(prepared(service, playdead))
        variables = Etcd.VARIABLES if service.server == ETCD else Server.VARIABLES
        example = replace(example, environment=example.environment | variables)
        server = Etcd(playdead) if service.server == ETCD else stack.enter_context(running_server(example, shared, log))

        copies = []
        for number in (1, 2, 3):
            host = Host(f"copy{number}", f"10.77.0.2{number}", example, shared, log)
            copies.append(stack.enter_context(closing(Copy(host, server))))
        leader, standby, third = copies
        pair = Pair(server, leader, standby, third, example.ttl)
        if run := run_round(pair, name):
            save_run(run, Path(record))


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
