#!/usr/bin/env python3
"""An agent that watches the prefix `config` and holds the key `lock`, through etcd's JSON gateway.

It shows both at http://127.0.0.1:8000/config and /lock. `--defect` breaks it in one way.
"""

import argparse
import base64
import json
import os
import re
import socket
import ssl
import sys
import threading
import time
import uuid
from collections.abc import Iterator
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

DEFECTS = (
    "pinned",
    "no-timeout",
    "no-leader-requirement",
    "exits-when-alone",
    "never-catches-up",
    "trusts-expired-lock",
    "stops-with-member",
    "exits-without-leader",
    "ignores-compaction",
    "misses-deletes",
    "waits-for-first-member",
    "skips-first-read",
    "ignores-restore",
    "expects-first-name",
    "never-logs-in-again",
    "never-takes-over",
    "ignores-expired-lease",
    "waits-with-expired-lease",
    "leads-after-outage",
    "postpones-renewal",
    "trusts-stale-read",
    "waits-without-timeout",
    "trusts-old-lock",
    "trusts-predecessor",
)
TIMEOUT = 1.0
RETRY_PAUSE = 0.1
RENEW_INTERVAL = 1.0
# How long `postpones-renewal` waits after each error of its watch.
POSTPONEMENT = 4.0
# A watch after this revision gets only new events.
FROM_NOW_ON = -1
# How etcd 3.4 and 3.5 end a stream when they are stopped gracefully.
SHUTDOWN = re.compile("transport is closing|error reading from server")

Message = dict[str, Any]


class EtcdError(Exception):
    """A request has failed, so the next one should go to another member."""


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def value_of(pair: Message) -> str:
    return base64.b64decode(pair.get("value", "")).decode()


CONFIG_KEYS = {"key": encode("config"), "range_end": encode("confih")}


class Etcd:
    """Talks to one member at a time. It uses TLS and logs in if etcdctl's variables are set."""

    def __init__(self, defect: str | None) -> None:
        self.members = os.environ["ETCD_ENDPOINTS"].split(",")
        if defect == "pinned":
            del self.members[1:]
        self.timeout = None if defect == "no-timeout" else TIMEOUT
        # A member without a quorum accepts a watch and never sends an event, unless the client requires a leader.
        accepts_no_leader = defect in ("no-leader-requirement", "trusts-stale-read")
        self.headers = {} if accepts_no_leader else {"Grpc-Metadata-Hasleader": "true"}
        self.defect = defect
        self.first_host = self.members[0].rpartition(":")[0]
        self.user = os.environ.get("ETCDCTL_USER")
        self.tls: ssl.SSLContext | None = None
        if os.environ.get("ETCDCTL_CACERT"):
            self.tls = ssl.create_default_context(cafile=os.environ["ETCDCTL_CACERT"])
            if os.environ.get("ETCDCTL_CERT"):
                self.tls.load_cert_chain(os.environ["ETCDCTL_CERT"], os.environ["ETCDCTL_KEY"])

    def connect(self) -> HTTPConnection:
        connection = HTTPConnection(self.members[0], timeout=self.timeout)
        connection.connect()
        if self.tls:
            name = self.first_host if self.defect == "expects-first-name" else connection.host
            connection.sock = self.tls.wrap_socket(connection.sock, server_hostname=name)
        return connection

    def log_in(self) -> None:
        login = {"name": self.user, "password": os.environ.get("ETCDCTL_PASSWORD")}
        self.headers["Authorization"] = next(self.send("auth/authenticate", login))["token"]

    def stream(self, path: str, request: Message) -> Iterator[Message]:
        if self.user and "Authorization" not in self.headers:
            self.log_in()
        return self.send(path, request)

    def send(self, path: str, request: Message) -> Iterator[Message]:
        """Yields the replies until the member is silent. Its first reply must come in time."""
        has_replied = False
        try:
            with closing(self.connect()) as connection:
                connection.request("POST", f"/v3/{path}", json.dumps(request), self.headers)
                with connection.getresponse() as response:
                    for line in response:
                        reply = json.loads(line)
                        if response.status != 200 or "error" in reply:
                            raise EtcdError(reply.get("error", reply))
                        has_replied = True
                        yield reply.get("result", reply)
        except TimeoutError as error:
            if has_replied:
                return
            raise EtcdError(error) from error
        except (OSError, HTTPException, ValueError) as error:
            raise EtcdError(error) from error
        raise EtcdError("the member closed the connection")

    def call(self, path: str, request: Message) -> Message:
        return next(self.stream(path, request))

    def change_member(self, error: EtcdError) -> None:
        print(f"{self.members[0]}: {error}", file=sys.stderr)
        self.members.append(self.members.pop(0))
        if self.defect != "never-logs-in-again":
            # A member forgets its tokens when it restarts.
            self.headers.pop("Authorization", None)
        time.sleep(RETRY_PAUSE)


class Agent:
    def __init__(self, defect: str | None, ttl: int) -> None:
        self.defect = defect
        self.ttl = ttl
        self.name = socket.gethostname() if defect == "trusts-old-lock" else uuid.uuid4().hex
        self.config: dict[str, str] = {}
        # The revision of `config`. None means that the agent must read all keys.
        self.revision: int | None = None
        self.has_lock = False
        self.has_campaigned = False
        self.predecessor: str | None = None
        self.renewed = time.monotonic()
        self.postponed_until = 0.0

    def is_alone(self) -> bool:
        return time.monotonic() > self.renewed + self.ttl

    def claim(self) -> str:
        """The agent's name while it may act as the owner. Only its own clock can tell that the lease is about to end."""
        is_fresh = time.monotonic() < self.renewed + self.ttl / 2 or self.defect == "trusts-expired-lock"
        return self.name if self.has_lock and is_fresh else ""

    def watch_config(self) -> None:
        if self.defect == "waits-for-first-member":
            with suppress(EtcdError):
                self.read_config(Etcd("no-timeout"))

        etcd = Etcd(self.defect)
        while not (self.defect == "never-catches-up" and self.is_alone()):
            try:
                self.follow_events(etcd, self.read_config(etcd) if self.revision is None else self.revision)
            except EtcdError as error:
                if self.defect == "stops-with-member" and SHUTDOWN.search(str(error)):
                    return
                if self.defect == "skips-first-read" and self.revision is None and self.is_alone():
                    self.revision = FROM_NOW_ON
                if self.defect == "postpones-renewal":
                    self.postponed_until = time.monotonic() + POSTPONEMENT
                etcd.change_member(error)

    def read_config(self, etcd: Etcd) -> int:
        """Returns the revision that it has read."""
        reply = etcd.call("kv/range", CONFIG_KEYS)
        config = {pair["key"]: value_of(pair) for pair in reply.get("kvs", [])}
        self.config = self.config | config if self.defect == "misses-deletes" else config
        self.revision = int(reply["header"]["revision"])
        return self.revision

    def follow_events(self, etcd: Etcd, after: int) -> None:
        for reply in etcd.stream("watch", {"create_request": CONFIG_KEYS | {"start_revision": after + 1}}):
            is_compacted = reply.get("canceled") and self.defect != "ignores-compaction"
            is_restored = reply.get("created") and int(reply["header"]["revision"]) < after
            if is_compacted or (is_restored and self.defect != "ignores-restore"):
                self.revision = None
                return

            for event in reply.get("events", []):
                pair = event["kv"]
                if event.get("type") == "DELETE":
                    self.config.pop(pair["key"], None)
                else:
                    self.config[pair["key"]] = value_of(pair)
                self.revision = int(pair["mod_revision"])

    def hold_lock(self) -> None:
        etcd = Etcd(self.defect)
        lease = None
        while not (self.defect == "exits-when-alone" and self.is_alone()):
            while time.monotonic() < self.postponed_until:
                time.sleep(RETRY_PAUSE)
            asked = time.monotonic()
            try:
                if lease is None or not self.renew(etcd, lease):
                    self.has_lock = False
                    self.predecessor = None
                    lease = etcd.call("lease/grant", {"TTL": self.ttl})["ID"]
                if self.defect == "leads-after-outage" and asked > self.renewed + 2 * self.ttl:
                    self.has_lock = True
                self.renewed = asked
                self.has_lock = self.has_lock or self.acquire(etcd, lease)
                time.sleep(RENEW_INTERVAL)
            except EtcdError as error:
                if self.defect == "exits-without-leader" and self.is_alone() and "no leader" in str(error):
                    break
                if self.defect == "trusts-stale-read" and self.member_shows_lock(etcd):
                    self.renewed = asked
                else:
                    etcd.change_member(error)
        sys.exit("lost etcd")

    def member_shows_lock(self, etcd: Etcd) -> bool:
        """A serializable read needs no quorum, so its answer can be out of date."""
        with suppress(EtcdError):
            pairs = etcd.call("kv/range", {"key": encode("lock"), "serializable": True}).get("kvs", [])
            return self.name in map(value_of, pairs)
        return False

    def renew(self, etcd: Etcd, lease: str) -> bool:
        """Returns false if the lease has expired."""
        if "TTL" in etcd.call("lease/keepalive", {"ID": lease}):
            return True
        if self.has_lock:
            return self.defect == "ignores-expired-lease"
        return self.defect == "waits-with-expired-lease"

    def acquire(self, etcd: Etcd, lease: str) -> bool:
        if self.defect == "never-takes-over" and self.has_campaigned:
            return False
        self.has_campaigned = True

        key = encode("lock")
        put = {"request_put": {"key": key, "value": encode(self.name), "lease": lease}}
        etcd.call("kv/txn", {"compare": [{"key": key, "target": "CREATE", "create_revision": 0}], "success": [put]})
        reply = etcd.call("kv/range", {"key": key})
        pairs = reply.get("kvs", [])
        has_won = any(pair.get("lease") == lease for pair in pairs)

        if self.defect == "trusts-old-lock":
            return self.name in map(value_of, pairs)
        if self.defect == "trusts-predecessor":
            return self.has_predecessor_gone(etcd, lease) or has_won
        if self.defect == "waits-without-timeout" and pairs and not has_won:
            self.wait_for_release(int(reply["header"]["revision"]))
        return has_won

    def has_predecessor_gone(self, etcd: Etcd, lease: str) -> bool:
        """Joins a queue of candidates. The one before this agent may have been a standby."""
        key = encode(f"queue/{lease}")
        etcd.call("kv/put", {"key": key, "lease": lease})
        request = {"key": encode("queue/"), "range_end": encode("queue0"), "sort_target": "CREATE"}
        queue = [pair["key"] for pair in etcd.call("kv/range", request).get("kvs", [])]
        if self.predecessor is None and key in queue[1:]:
            self.predecessor = queue[queue.index(key) - 1]
        return self.predecessor is not None and self.predecessor not in queue

    def wait_for_release(self, after: int) -> None:
        """Watches on the last member, which the leader does not use."""
        etcd = Etcd("no-timeout")
        etcd.members.reverse()
        for reply in etcd.stream("watch", {"create_request": {"key": encode("lock"), "start_revision": after + 1}}):
            if reply.get("events") or reply.get("canceled"):
                return


def serve(agent: Agent) -> None:
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            answer = agent.claim() if self.path == "/lock" else " ".join(agent.config.values())
            # The client may have given up.
            with suppress(ConnectionError):
                self.send_response(200)
                self.end_headers()
                self.wfile.write(answer.encode())

        def log_message(self, *_: object) -> None:
            pass

    ThreadingHTTPServer(("127.0.0.1", 8000), Handler).serve_forever()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--defect", choices=DEFECTS)
    parser.add_argument("--ttl", type=int, default=10, help="seconds that the lease of the lock lasts")
    options = parser.parse_args()

    agent = Agent(options.defect, options.ttl)
    threading.Thread(target=serve, args=(agent,), daemon=True).start()
    threading.Thread(target=agent.watch_config, daemon=True).start()
    agent.hold_lock()


if __name__ == "__main__":
    main()
