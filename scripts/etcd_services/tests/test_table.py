"""From drill's rounds to the tables. tests/etcd/service_table.sh runs these tests."""

import pytest
from etcd_services import catalog, drills, page, results
from etcd_services.__main__ import report
from etcd_services.catalog import PROGRAMS, ROUNDS, Service
from etcd_services.results import Cell, Results, Run
from etcd_tables import evidence
from etcd_tables.markdown import replace_generated
from etcd_tables.prepare import ROOT

TRAEFIK = Service("traefik", "defaults")
PASSED = Run("passed", "{} s", 2)
FAILED = Run("failed", "stuck on etcd1")
UNTESTED = Run("untested", "drill itself was paused")


def turn(result, kind="dead-host", **fields):
    members = {"members": ["etcd1"], "members_in_use": ["etcd1"]}
    outcome = {"result": result, "summary": f"it {result}", "code": "some-code", "caused_by": None}
    return {"kind": kind, **outcome, "longest_gap_ms": 9000, **members, **fields}


@pytest.mark.parametrize(
    ("turns", "expected"),
    [
        ([turn("passed", longest_gap_ms=1000), turn("passed", longest_gap_ms=3000)], Run("passed", "{} s", 3)),
        ([turn("passed"), turn("skipped")], Run("passed", "{} s", 9)),
        ([turn("passed", "election", members=["etcd2"])], Run("passed", "{} s, on a follower", 9)),
        ([turn("passed", "all-silent", recovery_ms=500)], Run("passed", "{} s", 0.5)),
        ([turn("passed"), turn("failed")], Run("failed", "it failed", code="some-code")),
        ([turn("passed"), turn("untested")], Run("untested", "it untested", code="some-code")),
        ([turn("skipped")], Run("untested", "drill did not run it")),
        ([], Run("untested", "drill did not run it")),
    ],
)
def test_a_round_passes_only_if_every_turn_does(turns, expected):
    assert drills.run_of(turns) == expected


def test_late_damage_fails_the_round_that_caused_it():
    turns = [turn("passed"), turn("failed", "election", caused_by="dead-host")]
    runs = drills.runs_of(turns, ["dead-host", "election"], exit_code=3)
    assert [run.result for run in runs.values()] == ["failed", "untested"]


def test_a_drill_that_did_not_finish_passes_nothing():
    assert drills.runs_of([turn("passed")], ["dead-host"], exit_code=1)["dead-host"].result == "untested"


def test_only_the_rounds_that_did_not_pass_run_three_times(monkeypatch, tmp_path):
    outcomes = {"dead-process": PASSED, "dead-host": FAILED, "election": UNTESTED}
    monkeypatch.setattr(drills, "drill", lambda _example, rounds, _record: {name: outcomes[name] for name in rounds})
    row = drills.measure_row(None, list(outcomes), tmp_path)
    assert row == {"dead-process": Cell([PASSED]), "dead-host": Cell([FAILED] * 3), "election": Cell([UNTESTED] * 3)}


@pytest.mark.parametrize(
    ("cell", "text", "doubt"),
    [
        (Cell([PASSED]), "2 s", None),
        (Cell([FAILED] * 3, FAILED), "**fails**", None),
        (Cell([FAILED] * 3), "**fails**", None),
        (Cell([FAILED] * 3, Run("failed", code="check-failed")), "**fails**", None),
        (Cell([Run("failed", code="check-failed")] * 3, FAILED), "**fails**", "not confirmed by the real failure"),
        (Cell([FAILED] * 3, PASSED), "**fails**", "not confirmed by the real failure"),
        (Cell([FAILED] * 3, Run("failed", code="exited")), "**fails**", "not confirmed by the real failure"),
        (Cell([FAILED] * 3, UNTESTED), "**fails**", "not confirmed by the real failure"),
        (Cell([FAILED, PASSED, PASSED], PASSED), "**varies: fails (1 of 3); 2 s (2 of 3)**", None),
        (Cell([UNTESTED, PASSED, PASSED]), "**varies: untested (1 of 3); 2 s (2 of 3)**", None),
        (Cell([UNTESTED] * 3), "**untested**", "untested"),
    ],
)
def test_a_cell_is_plain_only_if_it_passed(cell, text, doubt):
    assert f"| Traefik, defaults | {text} |" in page.render(Results(rows={TRAEFIK: {"dead-host": cell}}))
    assert cell.doubt == doubt


def test_a_contradiction_is_shown():
    text = page.render(Results(rows={TRAEFIK: {"dead-host": Cell([FAILED] * 3, Run("passed"))}}))
    assert "| Traefik, defaults | dead-host | 3 of 3 | stuck on etcd1 | **Link down: passed** |" in text


def test_only_complete_results_replace_the_tables(tmp_path):
    rows = {service: {name: Cell([FAILED]) for name in ROUNDS} for service in catalog.services(list(PROGRAMS))}
    rows[TRAEFIK]["dead-host"].real = FAILED
    results.save_versions({"traefik": "9.9"}, tmp_path)
    for service, row in rows.items():
        (tmp_path / service.name).mkdir()
        results.save_row(row, tmp_path / service.name)
    loaded = results.load(tmp_path)
    assert loaded == Results({"traefik": "9.9"}, rows)
    assert page.is_complete(loaded)

    old = (ROOT / "docs/evidence/etcd-services.md").read_text()
    assert "| Traefik | 9.9 |" in replace_generated(old, "scripts/etcd-services", page.render(loaded))

    del loaded.rows[TRAEFIK]["election"]
    assert not page.is_complete(loaded)
    del loaded.rows[TRAEFIK]
    assert not page.is_complete(loaded)


@pytest.mark.parametrize(("run", "pages"), [(FAILED, ["etcd-services.md"]), (UNTESTED, [])])
def test_only_a_run_with_all_verdicts_is_published(monkeypatch, run, pages):
    published = []
    monkeypatch.setattr(evidence, "publish", lambda name, *_: published.append(name))
    rows = {service: {name: Cell([PASSED]) for name in ROUNDS} for service in catalog.services(list(PROGRAMS))}
    rows[TRAEFIK]["dead-host"] = Cell([run])
    report(Results({}, rows))
    assert published == pages


def test_every_folder_is_measured_with_its_settings():
    folders = [path for path in catalog.EXAMPLES.iterdir() if path.is_dir()]
    assert {folder.name for folder in folders} == set(PROGRAMS)
    for folder in folders:
        assert ("FIXED" in (folder / "start.sh").read_text()) == bool(PROGRAMS[folder.name].settings)
