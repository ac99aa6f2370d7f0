"""Renders results as Markdown, for the two generated parts of docs/evidence/etcd-leaders.md."""

from etcd_tables.markdown import format_range, paragraph, table

from .catalog import PROGRAMS, ROUNDS, services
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
    """A cell passes only if every run does, in drill and under the real failure."""
    if cell is None:
        return "-"
    codes = {run.code for run in cell.drill + cell.real}
    if failures := [describe_failure(cell, code) for code in SYMPTOMS if code in codes]:
        return "; ".join(failures)
    if cell.doubt():
        return "**untested**"
    if all(run.code == "not-affected" for run in cell.drill):
        return "untested: the copy was idle"
    return "unknown: the leader's checks time out" if "step-down-unseen" in codes else "ok"


def render_results(results: Results) -> str:
    lines = []
    for service, row in results.rows.items():
        title = PROGRAMS[service.program].title + (", fixed" if service.is_fixed else "")
        lines.append([title, *(render_cell(row.get(name)) for name in ROUNDS)])
    return table(["Program", *ROUNDS], lines)


def render_details(results: Results) -> str:
    lines = []
    for name, program in PROGRAMS.items():
        if name in results.versions:
            title = f"[{program.title}](../../examples/leaders/{name})"
            lines.append([title, results.versions[name], f"{program.ttl} s", program.loss_signal, program.cure or "-"])
    header = ["Program", "Versions", "TTL", "How it learns of a lost lock", "Fixed"]

    cells = [cell for row in results.rows.values() for cell in row.values()]
    drills = format_range([len(cell.drill) for cell in cells])
    real_runs = format_range([len(cell.real) for cell in cells])
    method = f"""Each cell has {drills} drills and {real_runs} real runs, with etcd {results.versions["etcd"]} and
        playdead {results.versions["playdead"]}."""
    return f"{table(header, lines)}\n\n{paragraph(method)}"


def is_complete(results: Results) -> bool:
    has_every_round = all(list(row) == ROUNDS for row in results.rows.values())
    return has_every_round and list(results.rows) == services(list(PROGRAMS))
