"""From observations to the table. tests/etcd/client_table.sh runs these tests."""

import json

import pytest
from etcd_clients import catalog, drills, page, results
from etcd_clients.__main__ import report
from etcd_clients.catalog import FAILURES, LIBRARIES, OPERATIONS, Program
from etcd_clients.results import Count, Idle, Line, Results, Round, Timeline, read_timeline
from etcd_clients.verdict import judge_count, judge_idle, judge_round
from etcd_tables import evidence
from etcd_tables.markdown import replace_generated

WATCH = Program("aetcd", "watch", "fixed")


def seconds(first, last):
    return list(range(first, last + 1))


def observed(successes, errors=(), has_lost_lease=False, **fields):
    """The member is down from 0 to 20 s, and the round ends at 35 s."""
    return Round(WATCH, "dead-host", Timeline(35, [0, *successes], list(errors), has_lost_lease), **fields)


def cell(*rounds):
    return page.render_cell([judge_round(one) for one in rounds])


FAILOVER = observed(seconds(8, 35))
HANG = observed(seconds(21, 35))
UNTESTED = Round(WATCH, "dead-host", objections=["drill itself was paused"])


@pytest.mark.parametrize(
    ("measured", "text"),
    [
        (FAILOVER, "fails over in 8 s"),
        (observed(seconds(15, 35)), "fails over in 15 s"),
        (observed(seconds(16, 35)), "**fails over too late, in 16 s**"),
        (observed(seconds(1, 35), errors=[2, 11]), "fails over in 11 s"),
        (observed(seconds(1, 35), errors=[2, 11, 17]), "**some calls keep failing**"),
        (observed(seconds(21, 35), errors=seconds(1, 19)), "**errors, stays pinned**"),
        (observed([7, 8, 15, 16, *seconds(21, 35)]), "**some calls keep waiting**"),
        (observed([5, *seconds(10, 35)]), "fails over in 5 s"),
        (HANG, "**hangs**"),
        (observed(seconds(21, 35), errors=[8]), "**error, then hangs**"),
        (observed([0.5]), "**hangs, never recovers**"),
        (observed([], errors=[15], has_lost_lease=True), "**hangs, loses the lease**"),
        (observed(seconds(8, 35), objections=["exited"]), "**fails over in 8 s, but drill fails it**"),
        (observed(seconds(8, 35), has_stuck_connection=True), "**fails over in 8 s, but a connection stays stuck**"),
        (UNTESTED, "**untested**"),
        (Round(WATCH, "dead-host", Timeline(35, seconds(1, 35))), "**untested**"),
    ],
)
def test_a_round_passes_only_if_drill_and_the_output_agree(measured, text):
    assert cell(measured) == text


def test_runs_with_the_same_verdict_show_their_range():
    assert cell(FAILOVER, observed(seconds(12, 35)), FAILOVER) == "fails over in 8-12 s"
    assert cell(HANG, observed([])) == "**hangs; or hangs, never recovers**"


def test_runs_with_different_verdicts_vary():
    assert cell(FAILOVER, HANG, FAILOVER) == "**varies: fails over in 8 s (2 of 3); hangs (1 of 3)**"
    assert cell(FAILOVER, UNTESTED) == "**varies: fails over in 8 s (1 of 2); untested (1 of 2)**"
    assert cell() == "**untested**"


@pytest.mark.parametrize(
    ("closed", "received", "text"),
    [
        (9, [1, 2, 3, 4, 5, 6], "each event once"),
        (9, [1, 4, 5], "**loses 2 events**"),
        (9, [1, 2, 3, 2, 3, 4, 5], "**repeats 2 events**"),
        (9, [1, 2], "**stops, and never gets the last 3 events**"),
        (0, [1, 2, 3, 4, 5], "**untested**"),
        (9, [], "**untested**"),
    ],
)
def test_a_sequence_counts_only_if_the_flap_hit_the_watcher(closed, received, text):
    assert page.render_cell([judge_count(Count(WATCH, closed, seconds(1, 5), received))]) == text


@pytest.mark.parametrize(
    ("idle", "text"),
    [
        (Idle(WATCH, connections=3), "stays connected"),
        (Idle(WATCH, connections=3, closed_connections=1), "**loses a connection**"),
        (Idle(WATCH, connections=1, has_missed_event=True), "**misses the next event**"),
        (Idle(WATCH), "**untested**"),
    ],
)
def test_an_idle_program_must_keep_its_connections(idle, text):
    assert page.render_cell([judge_idle(idle)]) == text


def test_successes_after_a_lost_lease_are_ignored():
    texts = {1: "renewed through a", 6: "renewed through a", 8: "a warning", 21: catalog.LOST_LEASE, 22: "renewed b"}
    timeline = read_timeline([Line(time, text) for time, text in texts.items()], failed=7, end=30)
    assert timeline == Timeline(23, successes=[-1], errors=[14], has_lost_lease=True)


def passing_results():
    rounds = []
    for program in catalog.programs(list(LIBRARIES), list(OPERATIONS)):
        rounds += [Round(program, failure, FAILOVER.timeline) for failure in FAILURES]
    return Results({"aetcd": "aetcd 9.9"}, rounds, [Count(WATCH, 9, [1, 2], [1, 2])], [Idle(WATCH, 1)])


def settings_row(measured):
    return next(row for row in page.settings_table(measured).splitlines() if row.startswith("| aetcd"))


def test_settings_pass_only_if_every_round_and_count_did():
    measured = passing_results()
    assert settings_row(measured).endswith("| Pass: request, watch, lease. |")

    measured.rounds.append(UNTESTED)
    assert settings_row(measured).endswith("| Pass: request, lease. **Untested**: watch. |")

    measured.counts.append(Count(WATCH, 9, [1, 2, 3], [1, 3]))
    assert settings_row(measured).endswith("| Pass: request, lease. **We found none that pass**: watch. |")

    measured.idles.append(Idle(WATCH, 1, closed_connections=1))
    assert settings_row(measured).endswith("| **We found none that pass**: request, watch, lease. |")


def update(text):
    return replace_generated(text, "scripts/etcd-clients", page.render(passing_results()))


def test_an_update_replaces_only_its_own_part_of_the_page():
    old = (catalog.ROOT / "docs/evidence/etcd-clients.md").read_text()
    new = update(f"Before.\n{old}After.\n")
    assert new.startswith(f"Before.\n{old.partition('<!-- begin')[0]}")
    assert new.endswith(f"{old.partition('<!-- end: generated by scripts/etcd-clients -->')[2]}After.\n")
    assert "| aetcd, fixed † | fails over in 8 s |" in new
    assert "| aetcd | aetcd 9.9 |" in new
    assert update(new) == new
    with pytest.raises(ValueError, match="the page needs the lines"):
        update("# No markers\n")


def test_only_a_whole_drill_with_all_verdicts_is_published(monkeypatch):
    published = []
    monkeypatch.setattr(evidence, "publish", lambda name, *_: published.append(name))
    whole = passing_results().rounds
    real = [Round(one.program, catalog.REAL_FAILURES[0], one.timeline) for one in whole]
    assert report(Results(rounds=[FAILOVER])) == 0
    assert report(Results(rounds=real)) == 0
    assert report(Results(rounds=[*whole, UNTESTED])) == 3
    assert published == []

    assert report(Results(rounds=whole)) == 0
    assert published == ["etcd-clients.md"]


def test_saved_results_load_unchanged(tmp_path):
    measured = passing_results()
    measured.rounds.append(UNTESTED)
    results.save(measured, tmp_path)
    assert results.load(tmp_path) == measured


def test_a_round_is_read_from_the_record_of_drill(tmp_path):
    events = [
        {"step": "2", "event": "phase", "ms": 1000},
        {"step": "3", "event": "fault", "ms": 2000, "faults": [{"took_ms": 1}]},
        {"step": "2", "event": "fault", "ms": 3250, "faults": [{"took_ms": 250}]},
        {"step": "2", "event": "phase", "ms": 23000},
        {"step": "2", "event": "client", "ms": 25000, "output": "2.txt"},
    ]
    (tmp_path / "events.jsonl").write_text("\n".join(json.dumps(event) for event in events))
    (tmp_path / "2.txt").write_text("  1.500 stdout: wrote through a\n  3.000 stderr: error: timeout\n")

    report = {"step": "2", "result": "failed", "reasons": ["late"], "stuck": []}
    expected = Round(WATCH, "dead-host", Timeline(22, successes=[-0.5], errors=[1]), ["late"])
    assert drills.round_of(WATCH, "dead-host", report, tmp_path) == expected
    for unusable in [None, {**report, "result": "untested"}, {**report, "result": "skipped"}]:
        assert cell(drills.round_of(WATCH, "dead-host", unusable, tmp_path)) == "**untested**"
