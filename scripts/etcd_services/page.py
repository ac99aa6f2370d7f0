"""Renders results as Markdown, for the two generated parts of docs/evidence/etcd-services.md."""

from etcd_tables.markdown import UNTESTED, Result, Verdict, paragraph, render_cell, table

from .catalog import PROGRAMS, ROUNDS, VARIANTS, Service, services
from .real import COUNTERPARTS
from .results import Cell, Results, Row, Run

# The words for each cause of a failure. The worst comes first.
SYMPTOMS = {
    "check": "Acts without its lock or key",
    "exit": "Exits",
    "failover": "Does not fail over in time",
    "recovery": "Does not recover in time",
}


def failed_rounds(row: Row, cause: str) -> str:
    """A round is listed once, under its worst cause."""
    names = []
    for name, cell in row.items():
        runs = cell.real if cell.fails_only_for_real else cell.runs
        causes = [run.cause for run in runs if run.cause]
        if min(causes, key=list(SYMPTOMS).index, default=None) != cause:
            continue
        if cell.fails_only_for_real:
            names.append(f"{name} ({len(causes)} of {len(runs)} real runs)")
        else:
            names.append(name if len(causes) == len(runs) else f"{name} ({len(causes)} of {len(runs)} runs)")
    return ", ".join(names)


def has_all_verdicts(row: Row) -> bool:
    return bool(row) and not any(cell.is_untested for cell in row.values())


def render_failures(results: Results) -> str:
    lines = []
    for name, program in PROGRAMS.items():
        rows = [results.rows.get(Service(name, variant), {}) for variant in VARIANTS]
        for cause, symptom in SYMPTOMS.items():
            if any(failed_rounds(row, cause) for row in rows):
                cells = [failed_rounds(row, cause) or ("none" if has_all_verdicts(row) else "-") for row in rows]
                lines.append([program.title, symptom, *cells])
    if not lines:
        return "No run has failed."
    return table(["Program", "Failure", "Rounds, with the defaults", "With the fixed settings"], lines)


def verdict_of(run: Run) -> Verdict:
    if run.result == "passed":
        return Verdict(Result.PASSED, run.summary, run.seconds)
    return Verdict(Result.FAILED, "fails") if run.result == "failed" else UNTESTED


def render_time(cell: Cell) -> str:
    text = render_cell([verdict_of(run) for run in cell.runs])
    if cell.is_varying_pass:
        failed = sum(run.result == "failed" for run in cell.real)
        return f"**varies: {text.strip('*').removeprefix('varies: ')}; fails ({failed} of {len(cell.real)} real runs)**"
    return f"{text}, **but a real run failed**" if cell.fails_only_for_real else text


def times_table(results: Results, variant: str) -> list[str]:
    rows = {service: row for service, row in results.rows.items() if service.variant == variant}
    lines = []
    for name in ROUNDS:
        cells = [row.get(name, Cell()) for row in rows.values()]
        if any(cell.runs for cell in cells):
            lines.append([name, *map(render_time, cells)])
    header = [variant.capitalize(), *(PROGRAMS[service.program].title for service in rows)]
    return [table(header, lines)] if lines else []


def describe_confirmed(cells: list[Cell]) -> str:
    if not cells:
        return "-"
    text = f"{sum(cell.is_confirmed for cell in cells)} of {len(cells)}"
    varying = sum(cell.is_varying_pass for cell in cells)
    return f"{text}; {varying} varying" if varying else text


def count_confirmed(cells: list[Cell]) -> list[str]:
    """Returns one table cell for the passes, and one for the failures."""
    passes = [cell for cell in cells if not cell.count("failed")]
    failures = [cell for cell in cells if cell.count("failed")]
    return [describe_confirmed(passes), describe_confirmed(failures)]


def comparison_table(results: Results) -> list[str]:
    lines = []
    compared = []
    for name, counterpart in COUNTERPARTS.items():
        if cells := [row[name] for row in results.rows.values() if name in row and row[name].real]:
            lines.append([name, counterpart.title, *count_confirmed(cells)])
            compared += cells
    if not lines:
        return []
    lines.append(["Total", "", *count_confirmed(compared)])
    header = ["Round", "Real failure", "Passes confirmed", "Failures confirmed"]
    return ["### Compared with real failures", table(header, lines)]


def describe_runs(runs: list[Run]) -> str:
    return "; ".join("passed" if run.result == "passed" else f"{run.result}: {run.summary}" for run in runs)


def disagreements_table(results: Results) -> list[str]:
    lines = []
    for service, row in results.rows.items():
        title = f"{PROGRAMS[service.program].title}, {service.variant}"
        for name, cell in row.items():
            if any(run.result != "untested" and not cell.is_confirmed_by(run) for run in cell.real):
                lines.append([title, name, describe_runs(cell.runs), describe_runs(cell.real)])
    introduction = paragraph("In these rounds, at least one run under the real failure had another result:")
    return [introduction, table(["Program", "Round", "drill's runs", "Real runs"], lines)] if lines else []


def versions_table(results: Results) -> str:
    rows = []
    for name, version in results.versions.items():
        if program := PROGRAMS.get(name):
            rows.append([program.title, version, program.settings or "-"])
        else:
            rows.append([name, version, "-"])
    return table(["Program", "Version", "Fixed settings"], rows)


def render_details(results: Results) -> str:
    blocks = []
    for variant in VARIANTS:
        blocks += times_table(results, variant)
    blocks += ["### Versions and settings", versions_table(results)]
    blocks += comparison_table(results) + disagreements_table(results)
    return "\n\n".join(blocks)


def is_complete(results: Results) -> bool:
    has_every_round = all(list(row) == ROUNDS for row in results.rows.values())
    return has_every_round and list(results.rows) == services(list(PROGRAMS))
