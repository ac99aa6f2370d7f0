"""From checks and drill's rounds to the table. tests/etcd/leader_table.sh runs these tests."""

import json

import pytest
from election_table import catalog, measure, page, results
from election_table.__main__ import report
from election_table.catalog import PROGRAMS, ROUNDS, Service
from election_table.host import count_segments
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
VERSIONS = {"etcd": "3.5", "playdead": "0.7"}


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
        (Cell([OK], []), "**untested**", "untested"),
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


def test_resuming_adds_only_the_missing_runs(tmp_path):
    def missing(runs):
        return [task.method for task in measure.missing_tasks("playdead", ["vault"], ["both-alone"], runs, tmp_path)]

    assert missing(1) == ["drill", "real"]
    results.save_run(TWO, tmp_path / "vault/both-alone/drill-1")
    assert missing(1) == ["real"]
    assert missing(2) == ["real", "drill", "real"]


@pytest.mark.parametrize(
    ("cell", "exit_code", "parts"), [(Cell([TWO], [TWO]), 0, 2), (Cell([TWO], [OK]), 3, 0), (None, 0, 0)]
)
def test_only_complete_and_confirmed_results_replace_the_tables(monkeypatch, cell, exit_code, parts):
    old = (ROOT / "docs/evidence/elections.md").read_text()
    published = []
    monkeypatch.setattr(evidence, "publish", lambda _, *part: published.append(replace_generated(old, *part)))

    rows = {service: dict.fromkeys(ROUNDS, Cell([OK], [OK])) for service in catalog.services(list(PROGRAMS))}
    row = rows[Service("tooz", is_fixed=True)]
    if cell:
        row["both-alone"] = cell
    else:
        del row["both-alone"]
    assert report(Results(VERSIONS, rows)) == exit_code
    assert len(published) == parts


def test_every_example_is_measured():
    assert {path.parent.name for path in ROOT.glob("examples/leaders/*/drill.sh")} == set(PROGRAMS)
