"""The command line of scripts/election."""

import argparse
import os
from pathlib import Path

from etcd_tables import prepare
from etcd_tables.command import Command
from etcd_tables.prepare import ROOT

from .catalog import PROGRAMS, folder_of
from .example import INSTALLER, TOOLS, installed_directory

DESCRIPTION = """\
Runs one election of examples/leaders or examples/servers through
`playdead drill --leads`. Builds playdead, and installs the server and the
library. Set FIXED=1 to run the example with its cure.

drill runs in the example's folder, so give --out an absolute path."""
COMMAND = Command("election", DESCRIPTION, "The exit code is that of drill.")


def main() -> int:
    COMMAND.add_argument("name", choices=PROGRAMS, metavar="NAME", help="[possible values: %(choices)s]")
    COMMAND.add_argument("options", nargs=argparse.REMAINDER, metavar="DRILL_OPTION", help="such as --kinds ROUND")
    args = COMMAND.parse_args()
    program = PROGRAMS[args.name]
    if os.environ.get("FIXED") and not program.cure:
        COMMAND.error(f"{args.name} has no cure, so unset FIXED")

    playdead = Path(prepare.build_playdead())
    prepare.run_script("provision", "run", "tools")
    versions = [prepare.output_of(str(ROOT / "scripts" / INSTALLER), name) for name in (args.name, program.server)]
    COMMAND.say(f"{versions[0].strip()}, on {program.server} {versions[1].strip()}")

    command = ["./drill.sh"]
    if os.geteuid() == 0 and program.user != "root":
        command.append(f"--user={program.user}")
    path = f"{playdead.parent}:{installed_directory(args.name)}/bin:{TOOLS}/bin:{os.environ['PATH']}"
    os.chdir(ROOT / folder_of(args.name))
    os.execve(command[0], command + args.options, os.environ | {"PATH": path, "CLIENT": args.name})


if __name__ == "__main__":
    COMMAND.run(main)
