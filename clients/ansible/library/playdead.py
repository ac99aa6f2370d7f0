#!/usr/bin/python
"""An Ansible module that makes and heals faults by the `playdead` program of the managed host."""

DOCUMENTATION = r"""
module: playdead
short_description: Inject and heal network faults
description:
  - Writes nftables rules on the managed host, so that peers look dead to it without being stopped.
  - Options match the command-line flags. See C(playdead help KIND) for details.
  - An empty list or string is an error. To leave an option unset, use C(default(omit)).
  - Check mode returns the rules without applying them, and C(--diff) shows them. With C(at), the kernel also validates them.
requirements: [playdead 0.8.0 or later on the managed host, root privileges (become)]
author: [The playdead authors]
options:
  state:
    description:
      - C(active) injects the fault. An identical active fault is restarted without a gap and reported as unchanged.
      - C(healed) removes the fault called C(name), or else the faults of C(kind), or else all faults of the host.
        The task then fails if a fault had no hits, or if the fault called C(name) has expired or does not exist.
    choices: [active, healed]
    default: active
  kind:
    description:
      - The kind of fault. Required with C(state=active). With C(state=healed) and no C(name), selects what to heal.
      - C(slow) can only be healed, because it lasts only as long as the playdead process that injected it.
    choices: [dead-host, dead-process, hush, hung-process, unreachable, lossy, slow, rebooted]
  peers:
    description:
      - The affected peers, such as C(10.0.0.12), C(db1:5432) or C(redis://db1), as a list or a comma-separated string.
      - C(0.0.0.0/0:53) or C([::/0]:53) selects one port on every IPv4 or IPv6 host, including the managed host.
      - Required with C(state=active).
    type: raw
  name:
    description: The name of the fault. The default is derived from the kind and the peers.
  for:
    description: Duration of the fault, such as C(30s). By default, the fault lasts until it is healed.
  at:
    description:
      - Apply the change at this time, such as C(2026-12-31T23:59:00Z), so that several hosts change at once.
      - The hosts wait in parallel, so C(--forks) must be at least the number of hosts.
  with:
    description: Affect only traffic between the peers and these addresses.
    type: list
    elements: str
  except:
    description: Spare traffic to and from these addresses, prefixes or host names, with optional ports or ranges.
    type: list
    elements: str
  direction:
    description: Affect packets C(to) the peers, C(from) the peers, or C(both).
  proto:
    description: Protocol to affect, one of C(all), C(ip), C(tcp) or C(udp).
  connections:
    description: TCP connections to affect, one of C(all), C(open) (established) or C(new).
  connects_to:
    description:
      - Remote ports that the process connects to. Replaces the default guess.
      - By default, playdead detects the outgoing TCP connections of the process at injection. If the process is not
        visible (on another machine or behind NAT), all connections from its host to the ports in C(peers) are affected.
    type: list
    elements: str
  open_connections:
    description: Whether C(dead-process) closes established connections with C(fin) or C(reset).
  backlog:
    description: The listen backlog of a C(hung-process).
  code:
    description: The ICMP error that C(unreachable) sends.
  percent:
    description: Percentage of packets that C(lossy) drops.
  per_connection:
    description: Make C(lossy) drop whole connections instead of individual packets.
    type: bool
    default: false
  replace:
    description: Replace faults that overlap or have the same name.
    type: bool
    default: false
  allow_lockout:
    description: Allow a fault that blocks Ansible's own connection.
    type: bool
    default: false
  require_hits:
    description:
      - Set it to false with C(state=healed) to only clean up, or with C(state=active) for a fault that needs no hits.
      - By default, a heal requires hits unless the fault was injected with false.
    type: bool
  strict:
    description:
      - Overrides C(require_hits=false). With C(state=healed), also fail if there is no fault to heal.
      - C(PLAYDEAD_STRICT=1) in C(environment) also turns it on.
    type: bool
    default: false
"""

EXAMPLES = r"""
- name: Simulate a power failure of etcd1
  playdead:
    kind: dead-host
    peers: 10.0.0.12
    for: 5m

- name: Heal all faults
  playdead:
    state: healed
"""

RETURN = r"""
fault:
  description: The fault in playdead's JSON format. Includes C(rules) in check mode.
  returned: when a fault is injected
  type: dict
healed:
  description: The names of the faults that were removed.
  returned: when faults are healed
  type: list
"""

import json
import os
import pwd
import re

from ansible.module_utils.basic import AnsibleModule

KINDS = ["dead-host", "dead-process", "hush", "hung-process", "unreachable", "lossy", "slow", "rebooted"]
TEXT = {}
LIST = {"type": "list", "elements": "str"}
FLAG = {"type": "bool", "default": False}
# Each is an option of the command line, too.
OPTIONS = {
    "name": TEXT,
    "for": TEXT,
    "at": TEXT,
    "with": LIST,
    "except": LIST,
    "direction": TEXT,
    "proto": TEXT,
    "connections": TEXT,
    "connects_to": LIST,
    "open_connections": TEXT,
    "backlog": TEXT,
    "code": TEXT,
    "percent": TEXT,
    "per_connection": FLAG,
    "replace": FLAG,
    "allow_lockout": FLAG,
}
# Options that do not narrow down which fault is meant.
LIFECYCLE_OPTIONS = ("for", "replace", "allow_lockout")
# Not those of other network namespaces of the host.
HERE = ["--netns", "/proc/self/ns/net"]
MINIMUM_VERSION = "0.8.0"
EXIT_USAGE = 2
EXIT_UNTESTED = 3
EXIT_NOT_PERMITTED = 4


def version_numbers(text: str) -> "list[int]":
    """Ignores a suffix such as "-rc1". Returns an empty list for text without a version."""
    match = re.search(r"(\d+)\.(\d+)\.(\d+)", text)
    return [int(number) for number in match.groups()] if match else []


def check_version(module: AnsibleModule, program: str) -> None:
    code, stdout, stderr = module.run_command([program, "--version"])
    if code not in (0, EXIT_USAGE):
        module.fail_json(msg=stderr.strip() or "playdead failed", rc=code)
    if version_numbers(stdout) < version_numbers(MINIMUM_VERSION):
        binary = stdout.strip() or "the playdead binary"
        message = f"{binary} is too old for this Ansible module; install playdead {MINIMUM_VERSION} or later"
        module.fail_json(msg=message)


def become_hint(program: str) -> str:
    user = pwd.getpwuid(os.geteuid()).pw_name
    return (
        "the playdead module must run as root: set `become: true` or pass --become. Ansible needs full sudo access; "
        f"the sudoers rule `{user} ALL=(root) NOPASSWD: {os.path.realpath(program)} session` is not enough"
    )


def is_strict(module: AnsibleModule) -> bool:
    """playdead itself rejects an invalid value of the variable."""
    value = os.environ.get("PLAYDEAD_STRICT", "")
    return module.params["strict"] or value.lower() not in ("", "0", "false", "no", "off")


def hit_options(require_hits: "bool | None") -> "list[str]":
    if require_hits is None:
        return []
    return ["--require-hits" if require_hits else "--no-require-hits"]


def typed(option, value):
    """An option as it is typed on the command line, if it has a value."""
    option = "--" + option.replace("_", "-")
    if isinstance(value, bool):
        return [option] if value else []
    if isinstance(value, list):
        value = ",".join(value)
    return [option + "=" + value] if value else []


def reject_empty_options(module):
    """Omitting an empty option would widen the fault or make it permanent."""
    for option, value in module.params.items():
        entries = value if isinstance(value, list) else [value]
        if value is not None and (not entries or any(entry is None or not str(entry).strip() for entry in entries)):
            module.fail_json(msg=f"{option} is empty or has an empty entry; set a value, or use default(omit)")


def peer_arguments(module):
    """Leaves the splitting of strings to playdead, because URLs can contain commas."""
    peers = module.params["peers"]
    if peers is None:
        return []
    peers = [str(peer).strip() for peer in (peers if isinstance(peers, list) else [peers])]
    # Ansible returns the arguments with the result, and a URL can contain a password.
    module.no_log_values.update(peer for peer in peers if "@" in peer or "=" in peer)
    return peers


def check_heal_options(module):
    """Rejects options that look like filters, unless a name already selects one fault."""
    given = module.params
    if given["peers"]:
        module.fail_json(msg="state=healed does not accept peers; set name to heal one fault, or omit it to heal all")
    for option in OPTIONS:
        if option in ("name", "at") or not typed(option, given[option]):
            continue
        if given["name"] is None and option not in LIFECYCLE_OPTIONS:
            module.fail_json(msg=f"state=healed cannot select faults by {option}; select them by name or kind")
        module.warn(f"{option} has no effect with state=healed")


def main():
    module = AnsibleModule(
        argument_spec=dict(
            OPTIONS,
            state={"choices": ["active", "healed"], "default": "active"},
            kind={"choices": KINDS},
            peers={"type": "raw"},
            require_hits={"type": "bool"},
            strict=FLAG,
        ),
        required_if=[("state", "active", ("kind", "peers"))],
        supports_check_mode=True,
    )
    given = module.params
    peers = peer_arguments(module)
    reject_empty_options(module)
    if given["state"] == "active" and given["kind"] == "slow":
        module.fail_json(
            msg="slow ends with the process that injects it, so it cannot outlive this module; "
            "run `playdead slow` in an async task, or with remote nodes from the controller"
        )
    program = module.get_bin_path("playdead", required=True)
    check_version(module, program)
    strict = is_strict(module)

    def playdead(*words, environment=None, **result_if_untested):
        command = [program, "--json"] + typed("strict", strict) + list(words)
        code, document, said = module.run_command(command, environ_update=environment)
        lines = said.splitlines()
        if code == EXIT_NOT_PERMITTED and os.geteuid() != 0:
            module.fail_json(msg=become_hint(program), rc=code, stderr=said)
        if code == EXIT_UNTESTED:
            problems = json.loads(document or "{}").get("problems", [])
            module.fail_json(msg="; ".join(problems + lines), rc=code, **result_if_untested)
        if code == EXIT_USAGE and "invalid PLAYDEAD_STRICT" in said and document:
            module.fail_json(msg=said.strip(), rc=code, **result_if_untested)
        if code:
            module.fail_json(msg=said.strip() or "playdead failed", rc=code)
        for note in lines:
            module.warn(note)
        return json.loads(document)

    # An invalid value must not stop the task before its heal, which reports the value itself.
    environment = {"PLAYDEAD_STRICT": ""} if given["state"] == "healed" else None
    faults = playdead("status", *HERE, environment=environment)["faults"]
    active = {fault["name"]: fault["kind"] for fault in faults if fault["active"]}
    if given["state"] == "healed":
        check_heal_options(module)
        # A verdict also covers the faults that have expired.
        has_verdict = strict or given["require_hits"] is not False
        candidates = {fault["name"]: fault["kind"] for fault in faults} if has_verdict else active
        if given["name"] is None:
            healed = [name for name, kind in candidates.items() if given["kind"] in (None, kind)]
        else:
            healed = [name for name in candidates if name == given["name"]]
        needs_fault = strict or (has_verdict and given["name"] is not None)
        # playdead expects a named fault to be active still, which only `name` and `strict` demand.
        is_everything = given["name"] is None and len(healed) == len(faults)
        if not is_everything and not needs_fault:
            healed = [name for name in healed if name in active]
        if healed and not module.check_mode:
            names = [] if is_everything else healed
            options = HERE + typed("at", given["at"]) + hit_options(given["require_hits"])
            playdead("heal", *(names + options), changed=True, healed=healed)
        elif needs_fault and not module.check_mode:
            wanted = f"fault named {given['name']}" if given["name"] else f"{given['kind'] or 'active'} fault"
            cure = "" if strict else "; in a cleanup task, set require_hits to false"
            message = f"there is no {wanted} to heal, so nothing was tested{cure}"
            module.fail_json(msg=message, rc=EXIT_UNTESTED, healed=[])
        module.exit_json(changed=bool(healed), healed=healed)

    words = [given["kind"]] + peers + hit_options(given["require_hits"])
    for option in OPTIONS:
        words += typed(option, given[option])
    if module.check_mode:
        fault = playdead(*(words + ["--dry-run"]))["dry_run"][0]
        diff = {"before": "", "after": fault["rules"]}
    else:
        fault, diff = playdead(*words)["faults"][0], None
    module.exit_json(changed=given["replace"] or fault["name"] not in active, fault=fault, diff=diff)


if __name__ == "__main__":
    main()
