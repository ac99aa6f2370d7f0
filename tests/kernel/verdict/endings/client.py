"""The Python entry point of table.sh."""

import subprocess
import sys
from os import environ

import playdead

options = {"for_": int(environ["LEASE"])} if environ["LEASE"] != "0" else {}
try:
    with playdead.Session(require_hits=environ["STRICT"] == "true") as session:
        if environ["KIND"] == "partition":
            fault = session.partition([[environ["CLIENT"]], [environ["SERVER"]]], **options)
        elif environ["KIND"] == "slow":
            fault = session.slow("db", delay="1ms", netns=environ["CLIENT"], **options)
        else:
            fault = session.dead_host("db", netns=environ["CLIENT"], **options)
        with fault:
            subprocess.run(["pause"], check=True)
except (AssertionError, playdead.Error) as failure:
    print(failure)
    sys.exit(3)
