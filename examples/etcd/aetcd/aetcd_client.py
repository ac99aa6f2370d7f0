#!/usr/bin/env python3
"""Writes a key, watches a key or keeps a lease alive with aetcd.

The library takes one endpoint, and by default has no timeout and no keepalive. --fixed sets both, requires a leader,
and makes this program connect to the next endpoint after an error.
"""

import argparse
import asyncio
import itertools
import sys
from dataclasses import dataclass

import aetcd  # type: ignore[import-not-found]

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


def connect(endpoint: str, fixed: bool) -> aetcd.Client:
    host, _, port = endpoint.rpartition(":")
    if not fixed:
        return aetcd.Client(host, int(port))

    client = aetcd.Client(host, int(port), timeout=1, options=KEEPALIVE)
    # The library has no option for metadata, and replaces this one if you log in with a password.
    client.metadata = REQUIRE_LEADER
    return client


async def put(client: aetcd.Client, endpoint: str, _progress: Progress) -> None:
    while True:
        await client.put(b"greeting", b"hello")
        print(f"wrote through {endpoint}", flush=True)
        await asyncio.sleep(INTERVAL)


async def idle(client: aetcd.Client, endpoint: str, _progress: Progress) -> None:
    await client.put(b"greeting", b"hello")
    print(f"wrote through {endpoint}", flush=True)
    await asyncio.Event().wait()


async def watch(client: aetcd.Client, endpoint: str, progress: Progress) -> None:
    if progress.next_revision is None:
        progress.next_revision = (await client.get_prefix(b"counter")).header.revision + 1
    async for event in await client.watch(b"counter", start_revision=progress.next_revision):
        progress.next_revision = event.kv.mod_revision + 1
        print(f"received {event.kv.value.decode()} through {endpoint}", flush=True)


async def keep_lease(client: aetcd.Client, endpoint: str, progress: Progress) -> None:
    if progress.lease_id is None:
        progress.lease_id = (await client.lease(LEASE_TTL)).id
    while True:
        renewal = await client.refresh_lease(progress.lease_id)
        if renewal is None:
            raise aetcd.ClientError("the stream ended without a reply")
        if renewal.TTL <= 0:
            sys.exit("error: the lease is lost")
        print(f"renewed through {endpoint}", flush=True)
        await asyncio.sleep(1)


async def main() -> None:
    operations = {"put": put, "watch": watch, "lease": keep_lease, "idle": idle}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--fixed", action="store_true", help="apply the settings that survive a failed member")
    parser.add_argument("operation", choices=operations)
    parser.add_argument("endpoints", nargs="+", metavar="HOST:PORT")
    args = parser.parse_args()

    progress = Progress()
    for endpoint in itertools.cycle(args.endpoints if args.fixed else args.endpoints[:1]):
        try:
            async with connect(endpoint, args.fixed) as client:
                await operations[args.operation](client, endpoint, progress)
        except aetcd.ClientError as error:
            print(f"error: {endpoint}: {type(error).__name__}", file=sys.stderr)
        await asyncio.sleep(INTERVAL)


if __name__ == "__main__":
    asyncio.run(main())
