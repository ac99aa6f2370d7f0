#!/usr/bin/env python3
"""Writes a key, watches a key or keeps a lease alive with etcd3gw, which uses etcd's HTTP gateway.

The library takes one endpoint, and by default has no timeout. --fixed sets one, and makes this program connect to the
next endpoint after an error. No setting helps the watch: it ignores the timeout, and its iterator keeps waiting after
the connection has closed.
"""

import argparse
import itertools
import signal
import sys
import time
from dataclasses import dataclass

import requests
from etcd3gw.client import Etcd3Client
from etcd3gw.exceptions import Etcd3Exception
from etcd3gw.lease import Lease

INTERVAL = 0.25
LEASE_TTL = 15


@dataclass
class Progress:
    """What must outlast a connection."""

    next_revision: int | None = None
    lease_id: int | None = None


def connect(endpoint: str, fixed: bool) -> Etcd3Client:
    host, _, port = endpoint.rpartition(":")
    return Etcd3Client(host, int(port), timeout=1 if fixed else None)


def put(client: Etcd3Client, endpoint: str, _progress: Progress) -> None:
    while True:
        client.put("greeting", "hello")
        print(f"wrote through {endpoint}", flush=True)
        time.sleep(INTERVAL)


def idle(client: Etcd3Client, endpoint: str, _progress: Progress) -> None:
    client.put("greeting", "hello")
    print(f"wrote through {endpoint}", flush=True)
    signal.pause()


def watch(client: Etcd3Client, endpoint: str, progress: Progress) -> None:
    events, _cancel = client.watch("counter", start_revision=progress.next_revision)
    for event in events:
        progress.next_revision = int(event["kv"]["mod_revision"]) + 1
        print(f"received {event['kv']['value'].decode()} through {endpoint}", flush=True)


def keep_lease(client: Etcd3Client, endpoint: str, progress: Progress) -> None:
    if progress.lease_id is None:
        progress.lease_id = client.lease(LEASE_TTL).id
    lease = Lease(progress.lease_id, client)
    while lease.refresh() > 0:
        print(f"renewed through {endpoint}", flush=True)
        time.sleep(1)
    sys.exit("error: the lease is lost")


def main() -> None:
    operations = {"put": put, "watch": watch, "lease": keep_lease, "idle": idle}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--fixed", action="store_true", help="set a timeout, and use every endpoint")
    parser.add_argument("operation", choices=operations)
    parser.add_argument("endpoints", nargs="+", metavar="HOST:PORT")
    args = parser.parse_args()

    progress = Progress()
    for endpoint in itertools.cycle(args.endpoints if args.fixed else args.endpoints[:1]):
        client = connect(endpoint, args.fixed)
        try:
            operations[args.operation](client, endpoint, progress)
        except (Etcd3Exception, requests.RequestException) as error:
            print(f"error: {endpoint}: {type(error).__name__}", file=sys.stderr)
        client.session.close()
        time.sleep(INTERVAL)


if __name__ == "__main__":
    main()
