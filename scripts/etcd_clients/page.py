"""Renders results as Markdown, for the generated part of docs/evidence/etcd-clients.md."""

from etcd_tables.markdown import UNTESTED, Result, Verdict, format_range, paragraph, render_cell, table

from . import catalog
from .catalog import CONTROL, FAILURES, IDLE_OPERATIONS, LIBRARIES, OPERATIONS, REAL_FAILURES, Program
from .results import Results
from .verdict import FIRST_HALF, judge_count, judge_idle, judge_round


def row_title(program: Program) -> str:
    if program.library == CONTROL:
        return "`etcdctl watch` (control)"
    library = LIBRARIES[program.library]
    has_own_code = program.variant == "fixed" and program.operation in library.own_code_operations
    return f"{library.title}, {program.variant}{' †' if has_own_code else ''}"


def measured_programs(results: Results) -> list[Program]:
    measured = {one.program for one in results.rounds}
    return [program for program in catalog.programs(list(LIBRARIES), list(OPERATIONS)) if program in measured]


def verdicts_of(results: Results, program: Program, failure: str) -> list[Verdict]:
    return [judge_round(one) for one in results.rounds if one.program == program and one.failure == failure]


def failure_tables(results: Results, failures: list[str]) -> list[str]:
    blocks = []
    for operation, title in OPERATIONS.items():
        rows = []
        for program in measured_programs(results):
            if program.operation == operation:
                cells = [render_cell(verdicts_of(results, program, failure)) for failure in failures]
                rows.append([row_title(program), *cells])
        if rows:
            blocks.append(table([title, *failures], rows))
    return blocks


def fixed_results(results: Results, program: Program) -> set[Result]:
    """The results of a program under every failure, the flap and idleness, in every run."""
    verdicts = [judge_count(count) for count in results.counts if count.program == program]
    verdicts += [judge_idle(idle) for idle in results.idles if idle.program.library == program.library]
    for failure in FAILURES:
        verdicts += verdicts_of(results, program, failure) or [UNTESTED]
    return {verdict.result for verdict in verdicts}


def settings_outcome(results: Results, programs: list[Program]) -> str:
    operations: dict[str, list[str]] = {"Pass": [], "**We found none that pass**": [], "**Untested**": []}
    for program in programs:
        found = fixed_results(results, program)
        if Result.FAILED in found:
            outcome = "**We found none that pass**"
        elif Result.UNTESTED in found:
            outcome = "**Untested**"
        else:
            outcome = "Pass"
        operations[outcome].append(OPERATIONS[program.operation].lower())
    return " ".join(f"{outcome}: {', '.join(names)}." for outcome, names in operations.items() if names)


def settings_table(results: Results) -> str:
    rows = []
    for name, library in LIBRARIES.items():
        programs = [one for one in measured_programs(results) if one.library == name and one.variant == "fixed"]
        if programs:
            rows.append([library.title, library.settings, library.own_code or "-", settings_outcome(results, programs)])
    return table(["Library", "Settings of `--fixed`", "† The program's own code", "Result"], rows)


def sequence_blocks(results: Results, heading: str, explanation: str) -> list[str]:
    rows = []
    for program in dict.fromkeys(count.program for count in results.counts):
        counts = [count for count in results.counts if count.program == program]
        closed = format_range([count.closed_connections for count in counts])
        written = format_range([len(count.written) for count in counts])
        rows.append([row_title(program), closed, written, render_cell([judge_count(count) for count in counts])])
    if not rows:
        return []

    header = ["Watcher", "Connections closed", "Events written", "Result"]
    return [heading, paragraph(explanation), table(header, rows)]


def idle_blocks(results: Results) -> list[str]:
    rows = []
    for library in dict.fromkeys(idle.program.library for idle in results.idles):
        programs = [Program(library, operation, "fixed") for operation in IDLE_OPERATIONS]
        cells = [render_cell([judge_idle(idle) for idle in results.idles if idle.program == one]) for one in programs]
        rows.append([LIBRARIES[library].title, *cells])
    if not rows:
        return []

    explanation = f"""etcd closes a connection that pings too often, or that pings without a call in progress. So each
        fixed program also stays idle for {catalog.IDLE_TIME} s on a healthy cluster."""
    return ["## Idle connections", paragraph(explanation), table(["Library", *IDLE_OPERATIONS.values()], rows)]


def count_runs(results: Results) -> str:
    first = results.rounds[0]
    runs = len(verdicts_of(results, first.program, first.failure))
    return "once" if runs == 1 else f"{runs} times"


def versions_table(results: Results) -> str:
    rows = []
    for name, versions in results.versions.items():
        rows.append([LIBRARIES[name].title if name in LIBRARIES else name, versions])
    return table(["Program", "Versions that ran"], rows)


def render_drills(results: Results) -> str:
    limits = f"""Each program gets three endpoints, and a member that it uses fails for {catalog.DOWN} s. It passes if
        it works through another member, without further errors or long waits, within {catalog.FAILOVER_LIMIT} s. Under
        `forgotten`, a new connection to the same member also counts. The limit is the lease's TTL, and leaves room for
        Go's minimum keepalive of 10 s and for etcd's minimum ping interval of 5 s. Each cell is measured
        {count_runs(results)}. Under `no-quorum`, the member is partitioned from the other members. Under `election`, it
        is the leader, and a dead host for everyone. The other five columns come from:"""
    command = f"```sh\nplaydead drill MEMBER {' '.join(catalog.DRILL_LIMITS)} -- PROGRAM\n```"
    legend = f"""Cells that did not pass in every run are bold. A time is the longest gap between successes, or the
        time until the last error if that is longer. "Hangs" means no success while the member is down, and no error
        in the first {FIRST_HALF:.0f} s. "Never recovers" means no success within {catalog.RECOVERY_TIMEOUT} s of its
        return, or within {catalog.DOWN} s under `forgotten`. † marks a program that needs [its own code](#settings)
        as well as settings."""
    blocks = ["## Failover", paragraph(limits), command, paragraph(legend), *failure_tables(results, FAILURES)]

    flap = f"""Each watcher also counts a sequence while all three members keep looking dead to it, under `flap
        dead-process` with `--down={catalog.FLAP_DOWN_MS}ms`, `--up={catalog.FLAP_UP_MS}ms` and
        `--cycles={catalog.FLAP_CYCLES}`. The closed connections are the watcher's own, and show that the flap hit
        it."""
    blocks += sequence_blocks(results, "## Lost and repeated events", flap)
    blocks += idle_blocks(results)
    blocks += ["## Settings", settings_table(results), "## Versions", versions_table(results)]
    return "\n\n".join(blocks)


def render_real(results: Results) -> str:
    explanation = f"""The same programs and limits without playdead's rules, measured {count_runs(results)}. A member
        really fails for {catalog.DOWN} s. In the power cycle, it is stopped for that time, then unplugged and killed,
        and returns without its connections. A connection counts as stuck if it never got a reply."""
    flap = """etcd cannot restart as quickly as the flap does, so the watchers count their sequence through a TCP
        proxy that is killed with SIGKILL and restarted at the same intervals."""
    blocks = ["## Real failures", paragraph(explanation), *failure_tables(results, REAL_FAILURES)]
    return "\n\n".join([*blocks, *sequence_blocks(results, "### Events behind a restarting proxy", flap)])


def is_real(results: Results) -> bool:
    return any(one.failure in REAL_FAILURES for one in results.rounds)


def render(results: Results) -> str:
    return render_real(results) if is_real(results) else render_drills(results)


def covers_every_program(results: Results) -> bool:
    return measured_programs(results) == catalog.programs(list(LIBRARIES), list(OPERATIONS))
