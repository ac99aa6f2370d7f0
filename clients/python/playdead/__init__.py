"""Make a machine or a process look dead to its clients, through a `playdead session` process."""

from __future__ import annotations

import json
import subprocess
import tempfile
import threading
from collections.abc import Sequence
from contextlib import ExitStack
from datetime import timedelta
from ipaddress import ip_network
from typing import TYPE_CHECKING, Any, Literal, TypedDict, Union

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

__all__ = ["Duration", "Error", "Fault", "Options", "Session"]
__tracebackhide__ = True  # pytest then shows the test's own line

Duration = Union[str, timedelta]
"""A string is written as on the command line: "500ms", "30s", "1m30s"."""


class Error(Exception):
    """What playdead reports, in one line."""


class Options(TypedDict, total=False):
    """Options of every kind of fault."""

    for_: Duration
    """End the fault after this time, even if the session has ended before."""
    with_: str | Sequence[str]
    """Affect only traffic between the peers and these addresses or prefixes."""
    except_: str | Sequence[str]
    """Spare traffic to and from these addresses, prefixes or host names, each with an optional port."""
    direction: Literal["both", "to", "from"]
    """Affect only packets to the peers, or only packets from them."""
    proto: Literal["all", "ip", "tcp", "udp"]
    connections: Literal["all", "open", "new"]
    """Affect only the TCP connections that are open now, or only new ones."""
    connects_to: int | str | Sequence[int | str]
    """Ports of other services to which a dead or hung process has connections."""
    name: str
    netns: str
    """Name of the network namespace for the rules. Default: that of the session."""
    allow_lockout: bool
    """Allow a fault that cuts your own SSH connection, the default gateway or the name server."""
    require_hits: bool
    """Raise AssertionError at the end of the `with` if no packet matched the fault. Default: that of the session."""


class Fault:
    """An active fault. It is healed at the end of its `with`, or by `heal()`."""

    def __init__(self, session: Session, answer: dict[str, Any], places: list[str | None], require_hits: bool):
        self.name: str = answer["name"]
        self.notes: list[str] = answer["notes"]
        """Differences from the real failure, and other warnings."""
        self._session = session
        self._places = places
        self._require_hits = require_hits
        self._final_hits: int | None = None
        self._has_queue = False
        self._final_dropped = 0
        session._faults.append(self)

    @property
    def hits(self) -> int:
        """Number of packets that matched the fault, to the peers and from them."""
        return self._count(heal=False) if self._final_hits is None else self._final_hits

    @property
    def dropped(self) -> int:
        """Number of packets that a slow fault has dropped, e.g. because its queue was full. 0 for other kinds."""
        if not self._has_queue or self._final_hits is not None:
            return self._final_dropped
        packets: int = self._session.request("counters", name=self.name, netns=self._places[0])["dropped"]["packets"]
        return packets

    def heal(self) -> None:
        """Removes the fault, unless that was done before."""
        if self in self._session._faults:
            self._session._faults.remove(self)
            try:
                self._final_dropped = self.dropped
            finally:
                self._final_hits = self._count(heal=True)

    def renew(self, for_: Duration) -> None:
        """Lets a fault that was made with `for_` last for this time from now on."""
        for netns in self._places:
            self._session.request("renew", name=self.name, for_=for_, netns=netns)

    def _count(self, heal: bool) -> int:
        packets = self._session.request("count", name=self.name, heal=heal, netns=self._places[0])
        if packets is None:
            raise Error(f"{self.name} was removed by another process")
        return sum(packets)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exc_type: type[BaseException] | None, *_: object) -> None:
        self.heal()
        if exc_type is None and self._require_hits and not self.hits:
            raise AssertionError(
                f"{self.name} matched no packet, so nothing was tested: check the address and the port, and whether "
                "the traffic passes through this network namespace (or pass require_hits=False)"
            )


class Session:
    """A `playdead session` process. Faults without `for_` are healed when it ends, which it does with this process.

    Each kind of fault is a method. Peers are written as on the command line: "10.0.0.12", "db1:5432", "10.0.0.0/24",
    "postgres://app@db1/app".
    """

    def __init__(self, command: Sequence[str] = ("playdead", "session"), require_hits: bool = False):
        self.require_hits = require_hits
        self._faults: list[Fault] = []
        self._lock = threading.Lock()
        self._last_id = 0
        self._stderr = tempfile.TemporaryFile("w+")
        # In a session of its own, so that Ctrl-C reaches only the tests, which then heal.
        self._process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._stderr,
            text=True,
            start_new_session=True,
        )

    def dead_host(self, *peers: str, **options: Unpack[Options]) -> Fault:
        """The machine lost power: silence."""
        return self._inject("dead-host", peers, options)

    def dead_process(
        self, *peers: str, open_connections: Literal["fin", "reset"] = "fin", **options: Unpack[Options]
    ) -> Fault:
        """The process died: connects are refused, and open connections are closed."""
        return self._inject(f"dead-process:{open_connections}", peers, options)

    def hung_process(self, *peers: str, backlog: int | None = None, **options: Unpack[Options]) -> Fault:
        """The process hangs: connects succeed until the accept queue (`backlog`) is full, requests get no answer."""
        return self._inject("hung-process" if backlog is None else f"hung-process:{backlog}", peers, options)

    def hush(self, *peers: str, **options: Unpack[Options]) -> Fault:
        """Hides that a process was really stopped: its RST, FIN and ICMP errors are dropped."""
        return self._inject("hush", peers, options)

    def unreachable(self, *peers: str, code: str = "host", **options: Unpack[Options]) -> Fault:
        """A router cannot reach the machine, and answers with this ICMP code: `host`, `net`, `admin-prohibited` ..."""
        return self._inject(f"unreachable:{code}", peers, options)

    def lossy(self, *peers: str, percent: float, seed: int | None = None, **options: Unpack[Options]) -> Fault:
        """The link loses packets. With a seed, it loses whole connections: the same ones for the same seed."""
        kind = f"lossy:{percent:.2f}%"
        return self._inject(kind if seed is None else f"{kind}:seed={seed}", peers, options)

    def slow(
        self,
        *peers: str,
        delay: Duration | None = None,
        delay_jitter: Duration | None = None,
        rate: str | int | None = None,
        reorder: float | None = None,
        duplicate: float | None = None,
        corrupt: float | None = None,
        mtu: int | None = None,
        **options: Unpack[Options],
    ) -> Fault:
        """The link delays, throttles or damages the packets of each direction. Set at least one option.

        `rate` is a string such as "1mbit", or bits per second. `reorder`, `duplicate` and `corrupt` are percentages.
        The session forwards the packets, so the fault ends with the session even if it has `for_`.
        """
        link = {
            "delay": delay,
            "delay-jitter": delay_jitter,
            "rate": f"{rate}bit" if isinstance(rate, int) else rate,
            "reorder": reorder,
            "duplicate": duplicate,
            "corrupt": corrupt,
            "mtu": mtu,
        }
        settings = [
            f"{name}={_duration_to_json(value) if isinstance(value, timedelta) else value}"
            for name, value in link.items()
            if value is not None
        ]
        fault = self._inject("slow:" + ",".join(settings), peers, options)
        fault._has_queue = True
        return fault

    def rebooted(self, *peers: str, **options: Unpack[Options]) -> Fault:
        """The machine restarted: it resets connections that it no longer knows."""
        return self._inject("rebooted", peers, options)

    def partition(
        self,
        groups: Sequence[Sequence[str]],
        *,
        one_way: bool = False,
        name: str | None = None,
        replace: bool | None = None,
        allow_lockout: bool | None = None,
        for_: Duration | None = None,
        require_hits: bool | None = None,
    ) -> Fault:
        """Cuts groups of network namespaces off from each other. `one_way`: only later groups hear earlier ones."""
        answer = self.request(
            "partition", groups=groups, one_way=one_way, name=name, replace=replace, allow_lockout=allow_lockout, for_=for_
        )
        members = {member for group in groups for member in group}
        # A member that hears all others has no rules.
        places: list[str | None] = [
            member for member in members if any(fault["name"] == answer["name"] for fault in self.status(member))
        ]
        return Fault(self, answer, places, self.require_hits if require_hits is None else require_hits)

    def probe(
        self,
        *peers: str,
        expect: str | None = None,
        timeout: Duration | None = None,
        established: bool = False,
        only: Sequence[str] = (),
        netns: str | None = None,
    ) -> dict[str, Any]:
        """Looks at peers ("10.0.0.12:2379") as a client does, or without peers at those of all active faults.

        Returns the document of `playdead probe --json`. Raises AssertionError if a peer does not look as expected: like
        this kind of fault, or `alive`.
        """
        outcome = self.request(
            "probe", peers=peers, expect=expect, timeout=timeout, established=established, only=only, netns=netns
        )
        if outcome["code"] != 0:
            raise AssertionError(outcome["text"].rstrip())
        document: dict[str, Any] = outcome["document"]
        return document

    def status(self, netns: str | None = None) -> list[dict[str, Any]]:
        """The active faults in a network namespace, whoever made them, as `playdead status --json` lists them."""
        faults: list[dict[str, Any]] = self.request("status", netns=netns)["document"]["faults"]
        return faults

    def heal(self) -> None:
        """Heals all faults of this session, as the end of their `with` does."""
        with ExitStack() as stack:
            for fault in self._faults:
                stack.push(fault)

    def request(self, do: str, **fields: Any) -> Any:
        """Sends a request of docs/session.md, and returns the `ok` of its answer. `for_` stands for `for`.

        Raises Error with playdead's message, or with the standard error of a session that has ended.
        """
        given = {name.rstrip("_").replace("_", "-"): value for name, value in fields.items() if value is not None}
        stdin, stdout = self._process.stdin, self._process.stdout
        assert stdin and stdout
        with self._lock:
            self._last_id += 1
            line = json.dumps({"do": do, "id": self._last_id, **given}, default=_duration_to_json)
            try:
                print(line, file=stdin, flush=True)
            except BrokenPipeError:
                pass  # The session has ended, and so has its output.
            for line in stdout:
                answer = json.loads(line)
                # Ctrl-C may have interrupted an earlier request before its answer came.
                # The error for a line that the session could not read has no id.
                if answer.get("id") == self._last_id or ("error" in answer and "id" not in answer):
                    break
            else:
                self._faults.clear()
                self._stderr.seek(0)
                code, stderr = self._process.wait(), self._stderr.read().strip()
                raise Error(f"playdead session has ended with exit code {code}: {stderr or 'no error output'}")
        if "error" in answer:
            raise Error(answer["error"])
        return answer["ok"]

    def _inject(self, kind: str, peers: Sequence[str], options: Options) -> Fault:
        fields: dict[str, Any] = dict(options)
        require_hits = fields.pop("require_hits", self.require_hits)
        if "with_" in fields:
            fields["with_"] = [_to_prefix(address) for address in _to_list(fields["with_"])]
            # The session reads an empty list as "no filter".
            if not fields["with_"]:
                raise Error("with_ is empty; omit it to affect all traffic of the peers")
        if "except_" in fields:
            fields["except_"] = [str(address) for address in _to_list(fields["except_"])]
        if "connects_to" in fields:
            fields["connects_to"] = [str(port) for port in _to_list(fields["connects_to"])]
        answer = self.request("inject", kind=kind, peers=peers, **fields)
        return Fault(self, answer, [fields.get("netns")], require_hits)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.heal()
        finally:
            self._process.communicate()
            self._stderr.close()


def _to_prefix(address: object) -> str:
    """Converts every form that `ipaddress` knows, and leaves other text, such as a list, to playdead."""
    try:
        return str(ip_network(address, strict=False))
    except ValueError:
        return str(address)


def _to_list(value: Any) -> Any:
    return [value] if isinstance(value, (str, int)) else value


def _duration_to_json(duration: timedelta) -> str:
    microseconds = duration // timedelta(microseconds=1)
    return f"{microseconds}us" if microseconds % 1000 else f"{microseconds // 1000}ms"
