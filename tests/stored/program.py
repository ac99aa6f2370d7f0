"""The program of a scoped fault: `program.py PRIORITY`.

For each line of input, it reports whether 10.0.0.2:80 refuses it, and the priority of a socket that predates the fault.
"""

import errno
import json
import socket
import sys

with socket.socket(type=socket.SOCK_DGRAM) as old:
    old.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, int(sys.argv[1]))
    for _ in sys.stdin:
        with socket.socket() as new:
            error = new.connect_ex(("10.0.0.2", 80))
        assert error in (0, errno.ECONNREFUSED), error
        priority = old.getsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY)
        print(json.dumps({"refused": error != 0, "priority": priority}), flush=True)
