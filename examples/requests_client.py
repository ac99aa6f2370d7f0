#!/usr/bin/env python3
"""Fetches a URL five times a second over a kept-alive connection.

By default, requests has no timeout and waits forever for a server that does not respond. --fixed sets one.
"""

import argparse
import sys
import time

import requests


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url")
    parser.add_argument("--fixed", action="store_true", help="give up on a request after 1 s without a response")
    args = parser.parse_args()

    timeout = 1 if args.fixed else None
    session = requests.Session()
    while True:
        try:
            response = session.get(args.url, timeout=timeout)
            response.raise_for_status()
            print(response.status_code, response.reason, flush=True)
        except requests.RequestException as error:
            print(error, file=sys.stderr)
        time.sleep(0.2)


if __name__ == "__main__":
    main()
