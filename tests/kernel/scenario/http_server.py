"""An HTTP server for health checks: `http_server.py PORT ROUTES [--ipv6]`.

Each line of the file ROUTES is `PATH STATUS [LOCATION]`. The file is read for every request.
With `--ipv6`, it accepts both IP families.
"""

import socket
import socketserver
import sys
from http.server import BaseHTTPRequestHandler
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        routes = {path: rest for path, *rest in map(str.split, Path(sys.argv[2]).read_text().splitlines())}
        status, *location = routes.get(self.path, [404])
        self.send_response(int(status))
        if location:
            self.send_header("Location", location[0])
        self.end_headers()


class Server(socketserver.ThreadingTCPServer):
    address_family = socket.AF_INET6 if "--ipv6" in sys.argv else socket.AF_INET
    allow_reuse_address = True
    request_queue_size = 4096


Server(("", int(sys.argv[1])), Handler).serve_forever()
