#!/usr/bin/env python3
"""Writes a key to etcd five times a second, and fails over to the next endpoint after an error.

By default there is no timeout, so a member that does not respond causes no error and no failover. --fixed sets one.
"""

import argparse
import functools
import sys
import time
from collections import deque
from urllib.parse import urlsplit

from etcd3gw.client import Etcd3Client
from etcd3gw.exceptions import Etcd3Exception


def connect(endpoint: str, fixed: bool) -> Etcd3Client:
    address = urlsplit(f"//{endpoint}")
    timeout = 1 if fixed else None
    client = Etcd3Client(address.hostname or "localhost", address.port or 2379, timeout=timeout, api_path="/v3/")
    # etcd3gw 2.0 accepts a timeout but does not pass it on to requests.
    client.session.post = functools.partial(client.session.post, timeout=timeout)  # type: ignore[method-assign]
    return client


def put(clients: deque[Etcd3Client], key: str, value: str) -> None:
    """Tries each endpoint once, starting with the last one that worked."""
    errors = []
    for _ in range(len(clients)):
        client = clients[0]
        try:
            client.put(key, value)
        except Etcd3Exception as error:
            errors.append(f"{client.host}: {type(error).__name__}")
            clients.rotate(-1)
        else:
            print(f"wrote {key} through {client.host}", flush=True)
            return
    print("all endpoints failed:", ", ".join(errors), file=sys.stderr)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("endpoints", nargs="+", metavar="HOST[:PORT]")
    parser.add_argument("--fixed", action="store_true", help="fail over after 1 s without a response")
    args = parser.parse_args()

    clients = deque(connect(endpoint, args.fixed) for endpoint in args.endpoints)
    while True:
        put(clients, "playdead-example", str(time.time()))
        time.sleep(0.2)


if __name__ == "__main__":
    main()
