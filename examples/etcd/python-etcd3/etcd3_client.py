#!/usr/bin/env python3
"""Writes a key, watches a key or keeps a lease alive with python-etcd3.

The library takes one endpoint, and by default has no timeout and no keepalive. --fixed sets both, requires a leader,
and makes this program connect to the next endpoint after an error.
"""

import argparse
import itertools
import signal
import sys
import time
from dataclasses import dataclass

import etcd3  # type: ignore[import-not-found]
import grpc  # type: ignore[import-untyped]

INTERVAL = 0.25
LEASE_TTL = 15
KEEPALIVE = {
    # etcd closes a connection that pings more often than every 5 s.
    "grpc.keepalive_time_ms": 6000,
    # grpc.keepalive_timeout_ms does not limit the wait for the reply. This option does.
    "grpc.http2.ping_timeout_ms": 2000,
    # Otherwise gRPC stops pinging on a watch that receives no events.
    "grpc.http2.max_pings_without_data": 0,
}
# Otherwise a member without a quorum keeps a watch open, and sends it nothing.
REQUIRE_LEADER = (("hasleader", "true"),)


@dataclass
class Progress:
    """What must outlast a connection."""

    next_revision: int | None = None
    lease_id: int | None = None


def connect(endpoint: str, fixed: bool) -> etcd3.Etcd3Client:
    host, _, port = endpoint.rpartition(":")
    if not fixed:
        return etcd3.client(host, port)

    client = etcd3.client(host, port, timeout=1, grpc_options=list(KEEPALIVE.items()))
    # The library has no option for metadata, and has already created its watcher without any.
    client.metadata = REQUIRE_LEADER
    client.watcher = etcd3.watch.Watcher(etcd3.etcdrpc.WatchStub(client.channel), timeout=1, metadata=REQUIRE_LEADER)
    return client


def put(client: etcd3.Etcd3Client, endpoint: str, _progress: Progress) -> None:
    while True:
        client.put("greeting", "hello")
        print(f"wrote through {endpoint}", flush=True)
        time.sleep(INTERVAL)


def idle(client: etcd3.Etcd3Client, endpoint: str, _progress: Progress) -> None:
    client.put("greeting", "hello")
    print(f"wrote through {endpoint}", flush=True)
    signal.pause()


def watch(client: etcd3.Etcd3Client, endpoint: str, progress: Progress) -> None:
    if progress.next_revision is None:
        progress.next_revision = client.get_response("counter").header.revision + 1
    events, _cancel = client.watch("counter", start_revision=progress.next_revision)
    for event in events:
        progress.next_revision = event.mod_revision + 1
        print(f"received {event.value.decode()} through {endpoint}", flush=True)


def keep_lease(client: etcd3.Etcd3Client, endpoint: str, progress: Progress) -> None:
    if progress.lease_id is None:
        progress.lease_id = client.lease(LEASE_TTL).id
    while True:
        # refresh_lease is a generator, which sends nothing until it is read.
        for renewal in client.refresh_lease(progress.lease_id):
            if renewal.TTL <= 0:
                sys.exit("error: the lease is lost")
            print(f"renewed through {endpoint}", flush=True)
        time.sleep(1)


def main() -> None:
    operations = {"put": put, "watch": watch, "lease": keep_lease, "idle": idle}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--fixed", action="store_true", help="apply the settings that survive a failed member")
    parser.add_argument("operation", choices=operations)
    parser.add_argument("endpoints", nargs="+", metavar="HOST:PORT")
    args = parser.parse_args()

    progress = Progress()
    for endpoint in itertools.cycle(args.endpoints if args.fixed else args.endpoints[:1]):
        try:
            with connect(endpoint, args.fixed) as client:
                operations[args.operation](client, endpoint, progress)
        except (etcd3.exceptions.Etcd3Exception, grpc.RpcError) as error:
            print(f"error: {endpoint}: {type(error).__name__}", file=sys.stderr)
        time.sleep(INTERVAL)


if __name__ == "__main__":
    main()
