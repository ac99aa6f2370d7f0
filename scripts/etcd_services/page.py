"""Renders results as Markdown, for the generated part of docs/evidence/etcd-services.md."""

from etcd_tables.markdown import UNTESTED, Result, Verdict, render_cell, table

from .catalog import CLUSTER_ROUNDS, MEMBER_ROUNDS, PROGRAMS, ROUNDS, Service, services
from .real import COUNTERPARTS
from .results import Cell, Results, Run


def row_title(service: Service) -> str:
    return f"{PROGRAMS[service.program].title}, {service.variant}"


def verdict_of(run: Run) -> Verdict:
    if run.result == "passed":
        return Verdict(Result.PASSED, run.summary, run.seconds)
    return Verdict(Result.FAILED, "fails") if run.result == "failed" else UNTESTED


def rounds_table(results: Results, title: str, rounds: list[str]) -> list[str]:
    measured = [name for name in rounds if any(name in row for row in results.rows.values())]
    if not measured:
        return []
    rows = []
    for service, row in results.rows.items():
        cells = [render_cell([verdict_of(run) for run in row.get(name, Cell()).runs]) for name in measured]
        rows.append([row_title(service), *cells])
    return [table([title, *measured], rows)]


def describe_real(name: str, cell: Cell) -> str:
    if name == "all-restart":
        return "The round itself"
    if cell.real is None:
        return "None in the lab" if cell.count("failed") else "-"

    outcome = "the same" if cell.has_same_real_cause else cell.real.summary or cell.real.result
    text = f"{COUNTERPARTS[name].title}: {outcome}"
    return text if cell.is_confirmed else f"**{text}**"


def failures_table(results: Results) -> list[str]:
    rows = []
    for service, row in results.rows.items():
        for name, cell in row.items():
            summaries = dict.fromkeys(run.summary for run in cell.runs if run.result != "passed")
            if summaries:
                failed = f"{cell.count('failed')} of {len(cell.runs)}"
                rows.append([row_title(service), name, failed, "; ".join(summaries), describe_real(name, cell)])
    header = ["Program", "Round", "Failed runs", "drill's verdict", "Real failure"]
    return ["### Rounds that did not pass", table(header, rows)] if rows else []


def versions_table(results: Results) -> str:
    rows = []
    for name, version in results.versions.items():
        if program := PROGRAMS.get(name):
            rows.append([program.title, version, program.settings or "We found none that help."])
        else:
            rows.append([name, version, "-"])
    return table(["Program", "Version", "Fixed settings"], rows)


def render(results: Results) -> str:
    blocks = rounds_table(results, "One member fails", MEMBER_ROUNDS)
    blocks += rounds_table(results, "All members fail", CLUSTER_ROUNDS)
    blocks += ["### Versions and settings", versions_table(results), *failures_table(results)]
    return "\n\n".join(blocks)


def is_complete(results: Results) -> bool:
    has_every_round = all(list(row) == ROUNDS for row in results.rows.values())
    return has_every_round and list(results.rows) == services(list(PROGRAMS))
