"""Renders results as Markdown, for one server's generated part of docs/evidence/elections.md."""

from etcd_tables.markdown import format_range, paragraph, table

from .catalog import PROGRAMS, folder_of, programs_of, rounds_of, services
from .results import Cell, Results, Run

# By drill's codes. The worst comes first.
SYMPTOMS = {
    "two-leaders": "two leaders",
    "no-leader": "no leader",
    "not-rejoined": "no standby",
    "needless-takeover": "needless takeover",
}
# In seconds. A longer overlap usually ends with the round, so its length says little about the program.
BRIEF_OVERLAP = 1


def count(runs: list[Run], code: str) -> str:
    return f"{sum(run.code == code for run in runs)} of {len(runs)}"


def describe_failure(cell: Cell, code: str) -> str:
    all_runs = cell.drill + cell.real
    runs = [run for run in all_runs if run.code == code]
    text = SYMPTOMS[code]
    if code == "two-leaders" and all(run.both_led < BRIEF_OVERLAP for run in runs):
        text = f"briefly {text}"
    if len(runs) == len(all_runs):
        return f"**{text}**"
    return f"**{text}** (drill {count(cell.drill, code)}, real {count(cell.real, code)})"


def render_cell(cell: Cell | None) -> str:
    """A cell passes only if every drill does, and every real run that it has."""
    if cell is None:
        return "-"
    codes = {run.code for run in cell.drill + cell.real}
    if failures := [describe_failure(cell, code) for code in SYMPTOMS if code in codes]:
        return "; ".join(failures)
    if cell.doubt():
        return "**untested**"
    if all(run.code in ("not-affected", "no-connection") for run in cell.drill):
        return "untested: the copy was idle"
    return "unknown: the leader's checks time out" if "step-down-unseen" in codes else "ok"


def render_rounds(server: str, results: Results) -> str:
    """Rounds that every row passes get no column."""
    columns = {name: [render_cell(row.get(name)) for row in results.rows.values()] for name in rounds_of(server)}
    passed = [name for name, cells in columns.items() if set(cells) == {"ok"}]
    shown = [name for name in columns if name not in passed]

    lines = []
    for index, service in enumerate(results.rows):
        title = PROGRAMS[service.program].title + (", fixed" if service.is_fixed else "")
        lines.append([title, *(columns[name][index] for name in shown)])
    text = table(["Program", *shown], lines)
    if passed:
        text += "\n\n" + paragraph(f"Every row passes {', '.join(f'`{name}`' for name in passed)}.")
    return text


def render_programs(server: str, results: Results) -> str:
    lines = []
    for name in programs_of(server):
        if name in results.versions:
            program = PROGRAMS[name]
            title = f"[{program.title}](../../{folder_of(name)})"
            lines.append([title, results.versions[name], f"{program.ttl} s", program.loss_signal, program.cure or "-"])
    return table(["Program", "Versions", "TTL", "How it learns of a lost lock", "Fixed"], lines)


def describe_runs(server: str, results: Results) -> str:
    cells = [cell for row in results.rows.values() for cell in row.values()]
    text = f"Each cell has {format_range([len(cell.drill) for cell in cells])} drills"
    if all(cell.real for cell in cells):
        text += f" and {format_range([len(cell.real) for cell in cells])} real runs"
    elif failed := [len(cell.real) for cell in cells if cell.has_failed]:
        text += f", and each failure {format_range(failed)} real runs"
    return paragraph(f"{text}, with {server} {results.versions[server]} and playdead {results.versions['playdead']}.")


def render(server: str, results: Results) -> str:
    """`results` has only this server's rows."""
    parts = [render_rounds(server, results), render_programs(server, results), describe_runs(server, results)]
    return "\n\n".join(parts)


def is_complete(server: str, results: Results) -> bool:
    has_every_round = all(list(row) == rounds_of(server) for row in results.rows.values())
    return has_every_round and list(results.rows) == services(programs_of(server))
