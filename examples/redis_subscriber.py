#!/usr/bin/env python3
"""Prints the messages of the Redis channel "ticks", and subscribes again after an error.

A subscriber only receives, so by default it never learns that the server has lost the connection
(https://github.com/redis/redis-py/issues/1137). --fixed pings a silent server and requires a reply.

Publish with: redis-cli -r -1 -i 0.2 publish ticks hello
"""

import argparse
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import redis
from redis.client import PubSub


def listen_with_pings(pubsub: PubSub) -> Iterator[dict[str, Any]]:
    while True:
        message = pubsub.get_message(timeout=0.5)
        if message is None:
            pubsub.ping()
            message = pubsub.get_message(timeout=1)
        if message is None:
            raise redis.TimeoutError("no response to PING within 1 s")
        yield message


def print_until_error(url: str, fixed: bool) -> None:
    server = redis.Redis.from_url(url, decode_responses=True, socket_timeout=1 if fixed else None)
    with closing(server.pubsub()) as pubsub:
        pubsub.subscribe("ticks")
        for message in listen_with_pings(pubsub) if fixed else pubsub.listen():
            if message["type"] == "message":
                print(message["data"], flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url", help="for example, redis://cache1")
    parser.add_argument("--fixed", action="store_true", help="ping the server when the channel is silent")
    args = parser.parse_args()

    while True:
        try:
            print_until_error(args.url, args.fixed)
        except redis.RedisError as error:
            print(error, file=sys.stderr)
        time.sleep(0.2)


if __name__ == "__main__":
    main()
