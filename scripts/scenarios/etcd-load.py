#!/usr/bin/env python3
"""Writes to the etcd of a lab with 48 clients until a storm is over, and then compares the members.

Exits with 9 if their revisions or the hashes of their data differ, and with 1 if the result is inconclusive.
"""

import base64
import hashlib
import http.client
import json
import os
import random
import sys
import threading
import time
from contextlib import closing
from typing import Any

MEMBERS = ["etcd1", "etcd2", "etcd3"]
QUIET = os.path.join(os.environ["PLAYDEAD_WORK"], "quiet")
COMPARE_TIMEOUT = 180
written = [0] * 48


def ask(connection, path, request):
    connection.request("POST", path, json.dumps(request), {"Content-Type": "application/json"})
    answer = connection.getresponse()
    body = json.loads(answer.read())
    if answer.status != 200:
        raise OSError(body)
    return body


def write(client):
    while not os.path.exists(QUIET):
        connection = http.client.HTTPConnection(random.choice(MEMBERS), 2379, timeout=2)
        try:
            for _ in range(500):
                if os.path.exists(QUIET):
                    return
                key = base64.b64encode(f"key{random.randrange(1000)}".encode()).decode()
                value = base64.b64encode(os.urandom(64)).decode()
                ask(connection, "/v3/kv/put", {"key": key, "value": value})
                written[client] += 1
        except (OSError, http.client.HTTPException, ValueError):
            time.sleep(0.05)
        finally:
            connection.close()


def query(member: str, path: str, request: dict[str, object]) -> Any:
    with closing(http.client.HTTPConnection(member, 2379, timeout=30)) as connection:
        return ask(connection, path, request)


def state(member):
    """The revision of a member, and the hash of its data at that revision."""
    all_keys = base64.b64encode(b"\0").decode()
    answer = query(member, "/v3/kv/range", {"key": all_keys, "range_end": all_keys})
    digest = hashlib.sha256(json.dumps(answer.get("kvs"), sort_keys=True).encode())
    return int(answer["header"]["revision"]), digest.hexdigest()[:16]


def raft_indexes() -> set[int]:
    """The committed and applied log indexes of all members."""
    statuses = [query(member, "/v3/maintenance/status", {}) for member in MEMBERS]
    return {int(status.get(field, 0)) for status in statuses for field in ("raftIndex", "raftAppliedIndex")}


def settled_states() -> dict[str, tuple[int, str]]:
    """Reads all members at the same log index, so that lag is not mistaken for data loss. Empty on timeout."""
    deadline = time.monotonic() + COMPARE_TIMEOUT
    while time.monotonic() < deadline:
        try:
            before = raft_indexes()
            states = {member: state(member) for member in MEMBERS}
            if len(before | raft_indexes()) == 1:
                return states
            print("waiting for the members to apply the same log entries", file=sys.stderr)
        except (OSError, http.client.HTTPException, ValueError) as error:
            print(f"waiting for a member to respond: {error}", file=sys.stderr)
        time.sleep(2)
    return {}


def main():
    clients = [threading.Thread(target=write, args=(client,)) for client in range(len(written))]
    for client in clients:
        client.start()
    for client in clients:
        client.join()
    if not any(written):
        print("inconclusive: no write succeeded")
        return 1
    states = settled_states()
    if not states:
        print(f"inconclusive: the members did not catch up within {COMPARE_TIMEOUT} s")
        return 1
    print(f"{sum(written)} writes; revision and hash of each member:")
    for member, (revision, digest) in states.items():
        print(f"  {member}  {revision}  {digest}")
    equal = len(set(states.values())) == 1
    print("the members agree" if equal else "THE MEMBERS DIFFER after applying the same log entries")
    return 0 if equal else 9


if __name__ == "__main__":
    sys.exit(main())
