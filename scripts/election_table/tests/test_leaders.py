"""From checks and drill's rounds to the table. tests/etcd/leader_table.sh runs these tests."""

import json
import re

import pytest
from election_table import catalog, measure, page, real, results
from election_table.__main__ import report
from election_table.catalog import PROGRAMS, SERVERS, Service
from election_table.copies import count_segments
from election_table.results import Cell, Results, Run
from election_table.terms import Check, longest_pause, overlap
from etcd_tables import evidence
from etcd_tables.markdown import replace_generated
from etcd_tables.prepare import ROOT

OK = Run("ok")
TWO = Run("two-leaders", 4)
UNSEEN = Run("step-down-unseen")
IDLE = Run("not-affected")
UNCONFIRMED = "not confirmed by the real failure"
VERSIONS = dict.fromkeys([*SERVERS, "playdead"], "1.0")


def checks(answers, duration=0.25):
    return [Check(second, second + duration, answer == "L") for second, answer in enumerate(answers)]


@pytest.mark.parametrize(
    ("first", "second", "seconds"),
    [
        ("LLL...", "...LLL", 0),
        # Two checks that run at the same time may have seen a clean hand-over.
        ("LLLL..", "...LLL", 0),
        ("LLLLL.", "...LLL", 0.75),
        ("LL..LL", "..LL..", 0),
        ("LLL.LL", "LLLLLL", 2.5),
        ("LLLLLL", "..L...", 0.25),
        ("LLL...", "..L...", 0),
    ],
)
def test_an_overlap_lies_between_checks_of_both_copies(first, second, seconds):
    assert overlap(checks(first), checks(second)) == overlap(checks(second), checks(first)) == seconds


def test_a_slow_check_is_no_pause_but_a_late_one_is():
    assert longest_pause([Check(0, 3, False), Check(3.5, 4, True)]) == 0.5
    assert longest_pause([Check(0, 1, True), Check(5, 6, True), Check(6, 7, True)]) == 4


@pytest.mark.parametrize(
    ("cell", "text", "doubt"),
    [
        (Cell([OK, OK], [OK]), "ok", None),
        (Cell([TWO], [Run("two-leaders", 25)]), "**two leaders**", None),
        (Cell([OK, OK], [OK, TWO]), "**two leaders** (drill 0 of 2, real 1 of 2)", None),
        (Cell([OK], [Run("two-leaders", 0.01)]), "**briefly two leaders** (drill 0 of 1, real 1 of 1)", None),
        (Cell([TWO], [OK]), "**two leaders** (drill 1 of 1, real 0 of 1)", UNCONFIRMED),
        (Cell([UNSEEN], [OK]), "unknown: the leader's checks time out", None),
        (Cell([IDLE, IDLE], [OK]), "untested: the copy was idle", None),
        (Cell([IDLE, OK], [OK]), "ok", None),
        (Cell([OK], []), "ok", None),
        (Cell([TWO], []), "**two leaders**", UNCONFIRMED),
        (Cell([OK, TWO], [TWO, TWO]), "**two leaders** (drill 1 of 2, real 2 of 2)", None),
        (Cell([], [OK]), "**untested**", "untested"),
    ],
)
def test_a_cell_passes_only_if_every_run_does(cell, text, doubt):
    assert page.render_cell(cell) == text
    assert cell.doubt() == doubt


@pytest.mark.parametrize(
    ("result", "code", "expected"),
    [
        ("passed", "ok", Run("ok", 2)),
        ("untested", "step-down-unseen", Run("step-down-unseen", 2)),
        ("failed", "two-leaders", Run("two-leaders", 2)),
        ("untested", "not-affected", Run("not-affected", 2)),
        ("untested", "paused", None),
    ],
)
def test_the_last_turn_is_the_run_unless_the_machine_spoilt_it(tmp_path, result, code, expected):
    first = {"event": "round", "result": "passed", "code": "ok", "both_led_ms": 0}
    last = {"event": "round", "result": result, "code": code, "both_led_ms": 2000}
    (tmp_path / "events.jsonl").write_text(f"{json.dumps(first)}\n{json.dumps(last)}")
    assert measure.read_verdict(tmp_path) == expected


def test_segments_are_summed_per_member():
    sockets = """\
ESTAB 0 0 10.77.0.21:40000 10.77.0.12:2379 cubic segs_in:9 data_segs_out:4 data_segs_in:3 send 1bps
ESTAB 0 0 [::ffff:10.77.0.21]:40001 [::ffff:10.77.0.12]:2379 cubic data_segs_in:20
TIME-WAIT 0 0 10.77.0.21:40002 10.77.0.11:2379
ESTAB 0 0 10.77.0.21:40003 10.77.0.13:2379 cubic data_segs_in:1"""
    assert count_segments(sockets) == {"etcd1": 0, "etcd2": 23, "etcd3": 1}


def missing(records, runs, is_all_real):
    rounds = ["both-alone", "server-restart"]
    measurement = measure.Measurement("playdead", ["vault"], rounds, runs, is_all_real, records)
    return [task.method for method in catalog.METHODS for task in measurement.missing_tasks(method)]


def test_resuming_adds_only_the_missing_runs(tmp_path):
    assert missing(tmp_path, 1, is_all_real=True) == ["drill", "real"]
    results.save_run(TWO, tmp_path / "vault/both-alone/drill-1")
    assert missing(tmp_path, 1, is_all_real=True) == ["real"]
    assert missing(tmp_path, 2, is_all_real=True) == ["drill", "real", "real"]


def test_one_failed_drill_gets_all_its_real_runs(tmp_path):
    assert missing(tmp_path, 2, is_all_real=False) == ["drill", "drill"]
    results.save_run(OK, tmp_path / "vault/both-alone/drill-1")
    assert missing(tmp_path, 2, is_all_real=False) == ["drill"]
    results.save_run(TWO, tmp_path / "vault/both-alone/drill-2")
    assert missing(tmp_path, 2, is_all_real=False) == ["real", "real"]


def passing_rows(programs):
    services = catalog.services(programs)
    return {service: dict.fromkeys(catalog.rounds_of(service.server), Cell([OK], [])) for service in services}


def test_only_a_round_that_every_row_passes_loses_its_column():
    rows = passing_rows(["kazoo"])
    rows[Service("kazoo", is_fixed=False)]["leader-frozen"] = Cell([TWO], [TWO, TWO])
    del rows[Service("kazoo", is_fixed=True)]["three-copies"]
    text = page.render("zookeeper", Results(VERSIONS, rows))
    assert "| Program | leader-frozen | three-copies |" in text
    assert "| kazoo | **two leaders** | ok |\n| kazoo, fixed | ok | - |" in text
    assert "Every row passes `leader-cut-off`, `standby-cut-off`," in text
    assert "Each cell has 1 drills, and each failure 2 real runs," in text


@pytest.mark.parametrize(
    ("cell", "exit_code", "is_published"),
    [(Cell([TWO], [TWO]), 0, True), (Cell([TWO], [OK]), 3, False), (None, 0, False)],
)
def test_only_complete_and_confirmed_results_replace_a_table(monkeypatch, cell, exit_code, is_published):
    old = (ROOT / "docs/evidence/elections.md").read_text()
    published = {}
    monkeypatch.setattr(
        evidence, "publish", lambda _, command, text: published.update({command: replace_generated(old, command, text)})
    )

    rows = passing_rows(list(PROGRAMS))
    row = rows[Service("tooz", is_fixed=True)]
    if cell:
        row["both-alone"] = cell
    else:
        del row["both-alone"]
    assert report(Results(VERSIONS, rows)) == exit_code
    assert [command.split()[-1] for command in published] == [
        name for name in SERVERS if is_published or name != "etcd"
    ]


def test_every_example_is_measured():
    folders = {str(path.parent.relative_to(ROOT)) for path in ROOT.glob("examples/[ls]e*ers/*/drill.sh")}
    assert folders == set(map(catalog.folder_of, PROGRAMS))


@pytest.mark.parametrize("server", SERVERS[1:])
def test_the_catalog_has_the_clients_and_the_ttl_of_each_folder(server):
    folder = ROOT / "examples/servers" / server
    clients = re.findall(r"^  ([a-z-]+)\) exec", (folder / "start.sh").read_text(), re.MULTILINE)
    assert catalog.programs_of(server) == (clients or ["consul-lock"])
    [ttl] = re.findall(r"(?:--ttl |TTL:-)(\d+)", (folder / "drill.sh").read_text())
    assert {PROGRAMS[name].ttl for name in catalog.programs_of(server)} == {int(ttl)}


def test_every_round_has_a_real_failure():
    assert set(real.COUNTERPARTS) == set(catalog.ROUNDS)
