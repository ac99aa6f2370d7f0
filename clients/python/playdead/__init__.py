"""Make a machine or a process look dead to its clients, through a `playdead session` process."""

from __future__ import annotations

import atexit
import itertools
import json
import os
import tempfile
import threading
import warnings
from collections.abc import Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, Union

from ._errors import Error, MissingProgramError
from ._exit import EXIT_UNTESTED, judge_at_exit
from ._process import start
from ._requests import Flapping, encode, nest_flapping
from ._scope import Contact, Scope, check_scope, runs_in_own_namespace, scope_field, selects_target
from ._strict import is_strict
from ._targets import ContainerObject, Member, Target, member_target, split_container, target_of
from ._values import Duration, Peers, duration_text, flatten, flatten_peers, has_port, peer_text
from ._verdict import Verdict, aborting_error, check_ending, describe_problems, give_all, unless_success, unwind
from ._version import check_version

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack

__all__ = ["Duration", "Error", "Fault", "Options", "Session"]
__all__ += ["Contact", "Flapping", "Member", "MissingProgramError", "Peers", "Scope", "Target"]
__tracebackhide__ = True  # pytest then shows the test's own line

_Subject = Union[Peers, ContainerObject, tuple[ContainerObject, int]]


class Options(Target, Flapping, total=False):
    """Options of every kind of fault."""

    for_: Duration
    """End the fault after this time, even if the session has ended before."""
    with_: Peers
    """Affect only traffic between the peers and these addresses or prefixes."""
    except_: Peers
    """Spare traffic to and from these addresses, prefixes or host names, each with an optional port."""
    direction: Literal["both", "to", "from"]
    """Affect only packets to the peers, or only packets from them."""
    proto: Literal["all", "ip", "tcp", "udp"]
    connections: Literal["all", "open", "new"]
    """Affect only the TCP connections that are open now, or only new ones."""
    connects_to: int | str | Sequence[int | str]
    """Ports of other services to which a dead or hung process has connections."""
    scope: Scope | None
    """Affect only one program and its descendants: "process" (this one), "pid:N" or "unit:NAME".

    "namespace" affects every program. Default: the session's scope, unless the fault or the session has a target.
    """
    name: str
    replace: bool
    """Remove the active faults that overlap this one, in the same transaction."""
    allow_lockout: bool
    """Allow a fault that cuts your own SSH connection, the default gateway or the name server."""
    allow_host_network: bool
    """Allow a container or pod that uses the host network as the target."""
    require_hits: bool
    """Raise AssertionError if the fault ended early, or has no hits when it is healed. Default: the session's."""


class Fault:
    """An active fault. It is healed at the end of its `with`, or by `heal()`."""

    def __init__(self, session: Session, answer: dict[str, Any], request: dict[str, Any], require_hits: bool):
        self.name: str = answer["name"]
        self.notes: list[str] = answer["notes"]
        """Differences from the real failure, and other warnings."""
        self._session = session
        self._target = target_of(request)
        self._is_in_with = False
        self._verdict = Verdict(session, request["key"], require_hits)
        session._faults.append(self)

    @property
    def hits(self) -> int:
        """Number of packets that matched the fault, to the peers and from them. 0 until a program has hit it."""
        outcome = check_ending(self._verdict.outcome())
        if outcome["packets"] is None:
            raise Error(describe_problems(outcome))
        return sum(outcome["packets"])

    @property
    def dropped(self) -> int:
        """Number of packets that a slow fault has dropped, e.g. because its queue was full. 0 for other kinds."""
        outcome = self._verdict.outcome()
        packets: int = check_ending(outcome)["dropped"]["packets"] if "dropped" in outcome else 0
        return packets

    @property
    def contacted(self) -> list[Contact] | None:
        """Where the program of a scoped fault has sent packets, whether or not they matched. None without a scope."""
        contacts = check_ending(self._verdict.outcome()).get("contacted")
        return None if contacts is None else [Contact(contact["endpoint"], contact["proto"]) for contact in contacts]

    def heal(self) -> None:
        """Removes the fault and gives its verdict as the end of its `with` does, unless that was done before."""
        self._session._check_owner()
        self._end(aborting_error())

    def renew(self, for_: Duration) -> None:
        """Lets a fault that was made with `for_` last for this time from now on."""
        # The request selects by name, which a successor may have by now.
        if not check_ending(self._verdict.outcome())["active"]:
            raise Error(f"cannot renew {self.name}: it has ended")
        self._session.request("renew", name=self.name, for_=for_, **self._target)

    def _end(self, error: BaseException | None) -> None:
        if self in self._session._faults:
            self._session._faults.remove(self)
        self._verdict.end(unless_success(error))

    def __enter__(self) -> Self:
        self._is_in_with = True
        return self

    def __exit__(self, exc_type: type[BaseException] | None, error: BaseException | None = None, *_: object) -> None:
        if not self._session._is_inherited():
            self._end(error)


class Session:
    """A `playdead session` process. Faults without `for_` are healed when it ends, which it does with this process.

    Each kind of fault is a method. Peers are written as on the command line: "10.0.0.12", "db1:5432", "10.0.0.0/24",
    "postgres://app@db1/app". Objects of `ipaddress`, `(host, port)` and lists of peers also work.

    Without peers, a fault with a `container`, `pod`, `pid` or `netns` affects that target itself, for all its clients.
    So does a container object as the peer: `dead_host(db)`, or `dead_process((db, 5432))` with a port inside it.
    Without a target, ":5432" is the server on that port in the session's own namespace.

    `scope` is the default for faults, except for partitions and if the fault or `command` selects a target.

    A fault that ends early or has no hits raises AssertionError, unless `require_hits` is false. PLAYDEAD_STRICT=1 in
    the environment overrides that.

    A forked child cannot use the session of its parent.
    """

    def __init__(
        self, command: Sequence[str] = ("playdead", "session"), require_hits: bool = True, scope: Scope | None = None
    ):
        if scope is not None:
            check_scope(scope)
        self._is_strict = is_strict(command)
        self.require_hits = require_hits
        self.scope = scope
        # pytest's `playdead_scope`, which applies unless the session has its own.
        self._suite_scope: Scope | None = None
        self._faults: list[Fault] = []
        self._deferred: list[Verdict] = []
        self._lock = threading.Lock()
        self._last_id = 0
        self._keys = itertools.count(1)
        self._stderr = tempfile.TemporaryFile("w+", errors="replace")
        self._command = command
        self._owner = os.getpid()
        self._is_version_checked = False
        self._process = start(command, self._stderr)
        if self._is_strict:
            try:
                self.request("strict")
            except BaseException:
                self._stop()
                raise
        self._at_exit = partial(judge_at_exit, self)
        atexit.register(self._at_exit)

    def dead_host(self, *peers: _Subject, **options: Unpack[Options]) -> Fault:
        """The machine lost power: silence."""
        return self._inject("dead-host", peers, options)

    def dead_process(
        self, *peers: _Subject, open_connections: Literal["fin", "reset"] = "fin", **options: Unpack[Options]
    ) -> Fault:
        """The process died: connects are refused, and open connections are closed."""
        return self._inject(f"dead-process:{open_connections}", peers, options)

    def hung_process(self, *peers: _Subject, backlog: int | None = None, **options: Unpack[Options]) -> Fault:
        """The process hangs: connects succeed until the accept queue (`backlog`) is full, requests get no answer."""
        return self._inject("hung-process" if backlog is None else f"hung-process:{backlog}", peers, options)

    def hush(self, *peers: _Subject, **options: Unpack[Options]) -> Fault:
        """Hides that a process was really stopped: its RST, FIN and ICMP errors are dropped."""
        return self._inject("hush", peers, options)

    def unreachable(self, *peers: _Subject, code: str = "host", **options: Unpack[Options]) -> Fault:
        """A router cannot reach the machine, and answers with this ICMP code: `host`, `net`, `admin-prohibited` ..."""
        return self._inject(f"unreachable:{code}", peers, options)

    def lossy(self, *peers: _Subject, percent: float, seed: int | None = None, **options: Unpack[Options]) -> Fault:
        """The link loses packets. With a seed, it loses whole connections: the same ones for the same seed."""
        kind = f"lossy:{percent:.2f}%"
        return self._inject(kind if seed is None else f"{kind}:seed={seed}", peers, options)

    def slow(
        self,
        *peers: _Subject,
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
            "delay": None if delay is None else duration_text(delay),
            "delay-jitter": None if delay_jitter is None else duration_text(delay_jitter),
            "rate": f"{rate}bit" if isinstance(rate, int) else rate,
            "reorder": reorder,
            "duplicate": duplicate,
            "corrupt": corrupt,
            "mtu": mtu,
        }
        settings = [f"{name}={value}" for name, value in link.items() if value is not None]
        return self._inject("slow:" + ",".join(settings), peers, options)

    def rebooted(self, *peers: _Subject, **options: Unpack[Options]) -> Fault:
        """The machine restarted: it resets connections that it no longer knows."""
        return self._inject("rebooted", peers, options)

    def partition(
        self,
        groups: Iterable[Member | Iterable[Member]],
        *,
        one_way: bool = False,
        name: str | None = None,
        replace: bool | None = None,
        allow_lockout: bool | None = None,
        allow_host_network: bool | None = None,
        for_: Duration | None = None,
        require_hits: bool | None = None,
        **flapping: Unpack[Flapping],
    ) -> Fault:
        """Cuts groups off from each other. `one_way`: only later groups hear earlier ones.

        A member is the name of a network namespace, a container object, or a target such as `{"container": "etcd1"}`.
        """
        if dict(flapping).get("scope") is not None:
            raise Error("a partition separates whole nodes and takes no scope; use dead_host for one program")
        members = [[member_target(member) for member in flatten(group)] for group in groups]
        fields: dict[str, Any] = dict(flapping, groups=members, one_way=one_way, name=name, replace=replace, for_=for_)
        fields.update(allow_lockout=allow_lockout, allow_host_network=allow_host_network)
        return self._commit("partition", fields, self.require_hits if require_hits is None else require_hits)

    def wait_for_quorum(
        self,
        *members: Member | Iterable[Member],
        nodes: str | os.PathLike[str] | None = None,
        kube: str | None = None,
        kube_context: str | None = None,
        kube_namespace: str | None = None,
        check: str | None = None,
        wait: Duration = 60,
        timeout: Duration | None = None,
    ) -> dict[str, Any]:
        """Waits until every voter has a quorum. Raises AssertionError if that takes longer than `wait`.

        Give one of `members` (as for `partition`), `nodes` (a nodes file, Compose file or Compose directory) and `kube`
        ("sts/etcd"). `check` names the health check, and `timeout` limits each request to a member. Returns the
        document of `playdead quorum --json`.
        """
        self._check_owner()
        # A session handles one request at a time, and other threads must be able to heal during the wait.
        session = Session(self._command)
        assert session._process.stdout
        # Closing its stdout ends the wait after Ctrl-C.
        with session, session._process.stdout:
            outcome = session.request(
                "quorum",
                members=[member_target(member) for member in flatten(list(members))] if members else None,
                nodes=None if nodes is None else os.fspath(nodes),
                kube=kube,
                kube_context=kube_context,
                kube_namespace=kube_namespace,
                check=check,
                wait=duration_text(wait),
                timeout=timeout,
            )
        if outcome["code"] != 0:
            raise AssertionError("\n".join([outcome["text"].rstrip(), *outcome["notes"]]))
        for note in outcome["notes"]:
            warnings.warn(f"playdead: {note}", stacklevel=2)
        document: dict[str, Any] = outcome["document"]
        return document

    def probe(
        self,
        *peers: Peers,
        expect: str | None = None,
        timeout: Duration | None = None,
        established: bool = False,
        only: Sequence[str] = (),
        **target: Unpack[Target],
    ) -> dict[str, Any]:
        """Looks at peers ("10.0.0.12:2379") as a client does, or without peers at those of all active faults.

        Returns the document of `playdead probe --json`. Raises AssertionError if a peer does not look as expected: like
        this kind of fault, or `alive`.
        """
        texts = [peer_text(peer) for peer in flatten_peers(peers)]
        outcome = self.request(
            "probe", peers=texts, expect=expect, timeout=timeout, established=established, only=only, **target
        )
        if outcome["code"] != 0:
            raise AssertionError("\n".join([outcome["text"].rstrip(), *outcome["notes"]]))
        document: dict[str, Any] = outcome["document"]
        return document

    def status(
        self,
        netns: str | None = None,
        *,
        container: str | ContainerObject | None = None,
        pod: str | None = None,
        pid: int | None = None,
    ) -> list[dict[str, Any]]:
        """The active faults in a network namespace, whoever made them, as `playdead status --json` lists them."""
        report = self.request("status", netns=netns, container=container, pod=pod, pid=pid)
        faults: list[dict[str, Any]] = report["document"]["faults"]
        return faults

    def heal(self) -> None:
        """Heals all faults of this session, as the end of their `with` does."""
        if self._is_inherited():
            return
        # The program can still read a pending close afterwards.
        due = [verdict for verdict in self._deferred if not verdict.is_pending]
        unwind([partial(give_all, due), *(fault._end for fault in self._faults)], unless_success(aborting_error()))

    def request(self, do: str, **fields: Any) -> Any:
        """Sends a request of docs/json.md, and returns the `ok` of its answer. `for_` stands for `for`.

        Raises Error with playdead's message, or with the standard error of a session that has ended.
        """
        self._check_owner()
        given = encode(fields)
        if not self._is_version_checked:
            check_version(self._exchange("capabilities", {}))
            self._is_version_checked = True
        answer = self._exchange(do, given)
        if "error" in answer:
            raise Error(answer["error"])
        return answer["ok"]

    def _exchange(self, do: str, given: dict[str, Any]) -> dict[str, Any]:
        stdin, stdout = self._process.stdin, self._process.stdout
        assert stdin and stdout
        with self._lock:
            self._last_id += 1
            line = json.dumps({"do": do, "id": self._last_id, **given}, default=duration_text)
            try:
                print(line, file=stdin, flush=True)
            except BrokenPipeError:
                pass  # The session has ended, and so has its output.
            for line in stdout:
                answer: dict[str, Any] = json.loads(line)
                # Ctrl-C may have interrupted an earlier request before its answer came.
                # The error for a line that the session could not read has no id.
                if answer.get("id") == self._last_id or ("error" in answer and "id" not in answer):
                    break
            else:
                self._faults.clear()
                self._stderr.seek(0)
                code, stderr = self._process.wait(), self._stderr.read().strip()
                raise Error(f"playdead session has ended with exit code {code}: {stderr or 'no error output'}")
        return answer

    def _is_inherited(self) -> bool:
        return os.getpid() != self._owner

    def _check_owner(self) -> None:
        if self._is_inherited():
            raise Error(f"this session belongs to process {self._owner}; a forked child must start its own Session")

    def _commit(self, do: str, fields: dict[str, Any], require_hits: bool) -> Fault:
        """Injects a fault. The session keeps its outcome under the key, even after it is replaced."""
        require_hits = require_hits or self._is_strict
        request = {**nest_flapping(fields), "key": f"python-{next(self._keys)}", "require_hits": bool(require_hits)}
        # Repeating a fault with a lease restarts it. Otherwise, healing one fault must not end an identical one.
        may_restart = fields.get("for_") is not None and not any(fault._is_in_with for fault in self._faults)
        if not may_restart and not fields.get("replace"):
            request["separate"] = True
        return Fault(self, self.request(do, **request), request, require_hits)

    def _inject(self, kind: str, peers: tuple[_Subject, ...], options: Options) -> Fault:
        fields: dict[str, Any] = dict(options)
        require_hits = fields.pop("require_hits", self.require_hits)
        if "with_" in fields:
            if has_port(fields["with_"]):
                raise Error("with_ takes addresses and prefixes, without a port")
            fields["with_"] = [peer_text(address) for address in flatten(fields["with_"])]
            # The session reads an empty list as "no filter".
            if not fields["with_"]:
                raise Error("with_ is empty; omit it to affect all traffic of the peers")
        if "except_" in fields:
            fields["except_"] = [peer_text(peer) for peer in flatten(fields["except_"])]
        if "connects_to" in fields:
            fields["connects_to"] = [str(port) for port in _to_list(fields["connects_to"])]
        items, target = split_container(flatten_peers(peers), target_of(fields))
        fields.update(target, kind=kind, peers=[peer_text(peer) for peer in items])
        if fields.get("scope") is None and not target:
            fields["scope"] = self._default_scope()
        fields["scope"] = scope_field(fields.get("scope"))
        return self._commit("inject", fields, require_hits)

    def _default_scope(self) -> Scope | None:
        if selects_target(self._command):
            return None
        if self.scope is not None or self._suite_scope in (None, "namespace"):
            return self.scope
        # A wrong guess would inject a fault that affects either nothing or every program.
        if not runs_in_own_namespace(self._command):
            raise Error(
                f"playdead_scope does not apply to a session started through {os.fsdecode(self._command[0])}; pass "
                f'scope="namespace" to Session, or scope="{self._suite_scope}" if it runs in the namespace of the tests'
            )
        return self._suite_scope

    def __enter__(self) -> Self:
        return self

    def __exit__(self, exc_type: object = None, error: BaseException | None = None, *_: object) -> None:
        if self._is_inherited():
            return
        atexit.unregister(self._at_exit)
        was_running = self._process.returncode is None
        try:
            unwind([partial(give_all, self._deferred), *(fault._end for fault in self._faults)], unless_success(error))
        finally:
            stderr = self._stop()
        # Only the session knows the faults of raw requests.
        if was_running and self._process.returncode == EXIT_UNTESTED and unless_success(error) is None:
            raise AssertionError(stderr)

    def _stop(self) -> str:
        """Ends the session process, and returns its standard error."""
        self._process.communicate()
        with self._stderr:
            self._stderr.seek(0)
            return self._stderr.read().strip()


def _to_list(value: Any) -> Any:
    return [value] if isinstance(value, (str, int)) else value
