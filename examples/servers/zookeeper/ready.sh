#!/bin/bash
# The port opens before the server accepts sessions, and a connection from that time may never get an answer.
exec 3<>/dev/tcp/127.0.0.1/2181 && echo srvr >&3 && timeout 1 grep '^Mode:' <&3
