"""Renders results as Markdown, and replaces the generated parts of docs/etcd-clients.md."""

import textwrap
from collections.abc import Sequence

from . import catalog
from .catalog import CONTROL, FAILURES, LIBRARIES, OPERATIONS, REAL_FAILURES, Program
from .results import Results
from .verdict import FIRST_HALF, UNTESTED, Result, Verdict, judge_count, judge_round


def format_range(numbers: Sequence[float]) -> str:
    low = format_number(min(numbers))
    high = format_number(max(numbers))
    return low if low == high else f"{low}-{high}"


def format_number(number: float) -> str:
    return f"{number:.1f}" if 0 < number < 1 else f"{number:.0f}"


def describe(verdicts: list[Verdict], words: str) -> str:
    numbers = [verdict.number for verdict in verdicts if verdict.words == words and verdict.number is not None]
    return words.format(format_range(numbers)) if numbers else words


def render_cell(verdicts: list[Verdict]) -> str:
    """Takes one verdict per run. Only a cell that passed in every run is plain text."""
    verdicts = verdicts or [UNTESTED]
    results = {verdict.result for verdict in verdicts}
    all_words = [verdict.words for verdict in verdicts]
    distinct_words = list(dict.fromkeys(all_words))
    if len(results) > 1:
        parts = [
            f"{describe(verdicts, words)} ({all_words.count(words)} of {len(verdicts)})" for words in distinct_words
        ]
        return f"**varies: {'; '.join(parts)}**"

    text = "; or ".join(describe(verdicts, words) for words in distinct_words)
    return text if results == {Result.PASSED} else f"**{text}**"


def table(header: list[str], rows: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in [header, ["---"] * len(header), *rows])


def paragraph(text: str) -> str:
    return textwrap.fill(" ".join(text.split()), width=100, break_on_hyphens=False)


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
    """The results of a program under every failure and the flap, in every run."""
    verdicts = [judge_count(count) for count in results.counts if count.program == program]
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


def count_runs(results: Results) -> str:
    first = results.rounds[0]
    runs = len(verdicts_of(results, first.program, first.failure))
    return "one run" if runs == 1 else f"{runs} runs"


def versions_table(results: Results) -> str:
    rows = []
    for name, versions in results.versions.items():
        rows.append([LIBRARIES[name].title if name in LIBRARIES else name, versions])
    return table(["Program", "Versions that ran"], rows)


def render_drills(results: Results) -> str:
    limits = f"""Each program gets three endpoints, and a member that it uses fails for {catalog.DOWN} s. It passes if
        it works through another member, without further errors, within {catalog.FAILOVER_LIMIT} s. Under `forgotten`,
        a new connection to the same member also counts. The limit is the lease's TTL, and leaves room for Go's
        minimum keepalive of 10 s and for etcd's minimum ping interval of 5 s. The tables show {count_runs(results)}
        of:"""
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
    blocks += ["## Settings", settings_table(results), "## Versions", versions_table(results)]
    return "\n\n".join(blocks)


def render_real(results: Results) -> str:
    explanation = f"""The same programs and limits without playdead's rules, in {count_runs(results)}. A follower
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


def update(page: str, results: Results) -> str:
    command = "scripts/etcd-clients --real" if is_real(results) else "scripts/etcd-clients"
    begin = f"<!-- begin: generated by {command} -->"
    end = f"<!-- end: generated by {command} -->"
    before, _, rest = page.partition(begin)
    _, found_end, after = rest.partition(end)
    if not found_end:
        raise ValueError(f'the page needs the lines "{begin}" and "{end}"')
    return f"{before}{begin}\n\n{render(results)}\n\n{end}{after}"
