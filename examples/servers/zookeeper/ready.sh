#!/bin/bash
# The port opens before the server accepts sessions.
exec 3<>/dev/tcp/127.0.0.1/2181 && echo srvr >&3 && grep '^Mode:' <&3
