"""Stand-ins for real clients and services, for the drill tests. They use the server of drill_client.py.

drill_stand_ins.py NAME HOST[,HOST...] [--timeout SECONDS]

Without --timeout, most have the mistake of the program that they stand for.
"""

import argparse
import contextlib
import itertools
import os
import pathlib
import queue
import socket
import sys
import threading
import time

PORT = 7000
WEB_PORT = 8000
SHORT = 0.5


def connect(host, timeout):
    """Only the connection attempt always has a timeout."""
    connection = socket.create_connection((host, PORT), SHORT)
    connection.settimeout(timeout)
    return connection


def query(connection, request=b"x"):
    connection.sendall(request)
    if not connection.recv(100):
        raise ConnectionError("closed by the server")


def print_line(line, stream=sys.stdout):
    stream.write(f"{line}\n")
    stream.flush()


def work_until_error(host, timeout, request, pause):
    try:
        with connect(host, timeout) as connection:
            while True:
                query(connection, request)
                print_line("ok")
                time.sleep(pause)
    except OSError as error:
        print_line(error, sys.stderr)


def work(host, timeout, request=b"x", pause=0.05):
    while True:
        work_until_error(host, timeout, request, pause)
        time.sleep(0.05)


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def workers(hosts, timeout):
    """Runs two workers: one with a short timeout, and one with `timeout`, which can be None."""
    in_background(work, hosts[0], SHORT)
    work(hosts[0], timeout)


def threads(hosts, timeout):
    """node-postgres, HikariCP or redis-py: the two workers, beside connections that lie idle."""
    idle = [connect(hosts[0], None) for _ in range(3)]
    query(idle[0])
    idle[1].sendall(b"-")
    workers(hosts, timeout)


def long_queries(hosts, timeout):
    """Two workers, of which the second sends its next slow query as soon as it has a reply."""
    in_background(work, hosts[0], SHORT)
    work(hosts[0], timeout, b"s", 0)


def slow_to_give_up(hosts, timeout):
    """The second worker ends at its first error."""
    in_background(work, hosts[0], SHORT)
    with contextlib.suppress(OSError), connect(hosts[0], timeout) as connection:
        while True:
            query(connection)
            time.sleep(0.05)
    threading.Event().wait()


def cache(hosts, _timeout):
    """Serves from a cache, which it refreshes when it can."""

    def refresh():
        while True:
            with contextlib.suppress(OSError), connect(hosts[0], SHORT) as connection:
                query(connection)
            time.sleep(0.1)

    in_background(refresh)
    while True:
        print_line("ok")
        time.sleep(0.05)


def slow_query(hosts, timeout):
    """mariadb --connect-timeout -e 'select sleep(1)': the connect timeout also covers the handshake."""
    with connect(hosts[0], SHORT) as connection:
        query(connection)
        connection.settimeout(timeout)
        query(connection, b"s")


def no_connect_timeout(hosts, timeout):
    """The opposite mistake."""
    with socket.create_connection((hosts[0], PORT)) as connection:
        query(connection)
        connection.settimeout(timeout)
        query(connection, b"s")


def no_handshake_timeout(hosts, _timeout):
    """grpc-js: each call has a deadline and pings end a dead connection, but the handshake has no timer."""
    ready = queue.Queue()

    def dial():
        while True:
            with contextlib.suppress(OSError):
                connection = connect(hosts[0], None)
                query(connection)
                connection.settimeout(1.5)
                return ready.put(connection)
            time.sleep(0.05)

    in_background(dial)
    connection = ready.get()
    while True:
        try:
            connection = connection or ready.get(timeout=SHORT)
            query(connection)
            print_line("ok")
        except queue.Empty:
            print_line("deadline exceeded", sys.stderr)
        except OSError as error:
            print_line(error, sys.stderr)
            connection = connection.close()
            in_background(dial)
        time.sleep(0.05)


def keepalive_subscriber(hosts, _timeout):
    """A subscriber whose only protection is TCP keepalive."""
    while True:
        try:
            with connect(hosts[0], None) as connection:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT):
                    connection.setsockopt(socket.IPPROTO_TCP, option, 1)
                connection.sendall(b"w")
                while connection.recv(100):
                    print_line("message")
        except OSError as error:
            print_line(error, sys.stderr)
        time.sleep(0.05)


def with_monitor(hosts, timeout):
    """PyMongo: the monitor's connection has its own, longer timeout, and the system's keepalive."""

    def monitor():
        while True:
            with contextlib.suppress(OSError), connect(hosts[0], timeout) as connection:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                while True:
                    query(connection)
                    time.sleep(0.2)
            time.sleep(0.05)

    in_background(monitor)
    work(hosts[0], SHORT)


def idle_after_upload(hosts, _timeout):
    """Sends a burst on a connection that then lies idle, beside a worker with a timeout."""
    idle = connect(hosts[0], None)
    idle.sendall(b"-" * 200_000)
    query(idle)
    work(hosts[0], SHORT)


def busy(hosts, _timeout):
    """Sends requests without a pause, and moves to the next server for good after an error."""
    for host in itertools.cycle(hosts):
        work_until_error(host, SHORT, b"x", 0.001)


def round_robin(hosts, _timeout):
    """A balancer that never takes a server out of its rotation."""
    for host in itertools.cycle(hosts):
        try:
            with connect(host, SHORT) as connection:
                query(connection)
                print_line("ok")
        except OSError as error:
            print_line(error, sys.stderr)
        time.sleep(0.05)


def first_server(hosts, _timeout):
    """psql with several hosts: one query on the first server that answers."""
    for host in hosts:
        with contextlib.suppress(OSError), connect(host, SHORT) as connection:
            return query(connection)
    sys.exit("no server")


def watch(hosts, _timeout):
    """etcdctl watch: connects to every server, and reads from one. Only every third start picks the first."""
    with pathlib.Path(os.environ["STARTS"]).open("a") as starts:
        starts.write(".")
        number = starts.tell()
    connections = [connect(host, None) for host in hosts]
    for connection in connections:
        query(connection)
    chosen = connections[0 if number % 3 == 0 else 1]
    chosen.sendall(b"w")
    while chosen.recv(100):
        print_line("event")


def subscriber(hosts, timeout):
    """mosquitto_sub -k: closes a silent connection and reconnects, without a word."""
    while True:
        with contextlib.suppress(OSError), connect(hosts[0], timeout) as connection:
            connection.sendall(b"w")
            while connection.recv(100):
                print_line("message")
        time.sleep(0.05)


def shipper(hosts, _timeout):
    """A log shipper, which gets no replies."""
    while True:
        try:
            with connect(hosts[0], SHORT) as connection:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 500)
                while True:
                    connection.sendall(b"-")
                    print_line("sent")
                    time.sleep(0.05)
        except OSError as error:
            print_line(error, sys.stderr)
            time.sleep(0.05)


def serve_http(handle):
    import http.server  # This import would double the run time of the commands.

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            try:
                status, body = handle(self.path)
            except OSError as error:
                status, body = 503, str(error)
            with contextlib.suppress(OSError):
                self.send_response(status)
                self.end_headers()
                self.wfile.write(body.encode())

        def log_message(self, *_):
            pass

    http.server.ThreadingHTTPServer.request_queue_size = 100
    http.server.ThreadingHTTPServer(("", WEB_PORT), Handler).serve_forever()


def web(hosts, timeout):
    """Flask with SQLAlchemy: each request borrows a connection from a pool."""
    pool = queue.LifoQueue()

    def handle(path):
        if path == "/moved":
            return 302, ""
        if path == "/lenient":
            with contextlib.suppress(OSError):
                return handle("/orders")
            return 200, "degraded"
        try:
            connection = pool.get_nowait()
        except queue.Empty:
            connection = connect(hosts[0], timeout)
        try:
            query(connection)
        except OSError:
            connection.close()
            raise
        pool.put(connection)
        return 200, "orders"

    serve_http(handle)


def degrading(hosts: list[str], _timeout: float | None) -> None:
    """After its first error, it always redirects to a maintenance page."""
    pool: queue.LifoQueue[socket.socket] = queue.LifoQueue()
    has_failed = threading.Event()

    def handle(_path: str) -> tuple[int, str]:
        try:
            connection = connect(hosts[0], SHORT) if pool.empty() else pool.get()
            query(connection)
        except OSError:
            has_failed.set()
            raise
        pool.put(connection)
        return (302, "") if has_failed.is_set() else (200, "orders")

    serve_http(handle)


def proxy(hosts, _timeout):
    """HAProxy with redispatch: a new connection for each request."""

    def handle(_path):
        for host in hosts:
            with contextlib.suppress(OSError), connect(host, SHORT) as connection:
                query(connection)
                return 200, host
        return 503, "no server"

    serve_http(handle)


def lease(hosts, _timeout):
    """Patroni: renews a lease once a second, and moves to the next server after an error."""
    for host in itertools.cycle(hosts):
        with contextlib.suppress(OSError), connect(host, SHORT) as connection:
            while True:
                query(connection)
                time.sleep(1)
        time.sleep(0.05)


def standalone(_hosts, _timeout):
    """PostgreSQL under Patroni: answers without a server."""
    serve_http(lambda _path: (200, "row"))


def leaseholder(hosts, timeout):
    """Both in one process."""
    in_background(lease, hosts, timeout)
    standalone(hosts, timeout)


parser = argparse.ArgumentParser()
parser.add_argument("name")
parser.add_argument("hosts")
parser.add_argument("--timeout", type=float)
args = parser.parse_args()
globals()[args.name](args.hosts.split(","), args.timeout)
