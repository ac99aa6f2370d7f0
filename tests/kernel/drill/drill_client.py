"""An echo server and a scripted client for the drill tests.

drill_client.py serve|serve6
drill_client.py HOST[,HOST...] [OPTION...]

The client does not flush its output. It tries the hosts in order, and reports an error only if all of them fail.
"""

import argparse
import socket
import socketserver
import sys
import time

PORT = 7000


class Echo(socketserver.BaseRequestHandler):
    """Echoes `s` late, repeats `w` for ever, and ignores `-`."""

    def handle(self) -> None:
        while data := self.request.recv(100):
            if data == b"s":
                time.sleep(1.2)
            while data == b"w":
                self.request.sendall(data)
                time.sleep(0.05)
            self.request.sendall(data.replace(b"-", b""))


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    request_queue_size = 100


def ask(connection: socket.socket) -> None:
    connection.sendall(b"x")
    if not connection.recv(100):
        raise ConnectionError("closed by the server")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("hosts")
    parser.add_argument("--timeout", type=float)
    parser.add_argument("--reuse", action="store_true", help="keep a connection that has timed out")
    parser.add_argument("--crash", action="store_true", help="exit at the first error")
    parser.add_argument("--once", action="store_true", help="exit after one operation")
    parser.add_argument("--late", action="store_true", help="report a success only after the pause")
    args = parser.parse_args()
    if args.hosts.startswith("serve"):
        Server.address_family = socket.AF_INET6 if args.hosts == "serve6" else socket.AF_INET
        Server(("", PORT), Echo).serve_forever()
    hosts, connection, failures = args.hosts.split(","), None, 0
    while True:
        try:
            connection = connection or socket.create_connection((hosts[0], PORT), args.timeout)
            ask(connection)
        except OSError as error:
            if args.crash or args.once:
                sys.exit(f"fatal: {error}")
            if not (args.reuse and isinstance(error, TimeoutError)):
                connection, hosts = None, hosts[1:] + hosts[:1]
            failures += 1
            if failures >= len(hosts):
                print(error, file=sys.stderr)
        else:
            if args.late:
                time.sleep(0.1)
            failures = 0
            print("ok")
            if args.once:
                return
        time.sleep(0 if args.late else 0.05)


main()
