"""From drill's rounds to the tables. tests/etcd/service_table.sh runs these tests."""

import pytest
from etcd_services import catalog, drills, page, results
from etcd_services.__main__ import report
from etcd_services.catalog import PROGRAMS, ROUNDS, Service
from etcd_services.measure import Batch
from etcd_services.results import Cell, Results, Run
from etcd_tables import evidence
from etcd_tables.command import IS_INTERRUPTED
from etcd_tables.markdown import replace_generated
from etcd_tables.prepare import ROOT
from etcd_tables.records import save_versions

TRAEFIK = Service("traefik", "defaults")
PASSED = Run("passed", "{} s", 2)
FAILED = Run("failed", "stuck on etcd1")
UNTESTED = Run("untested", "drill itself was paused")
CHECK_FAILED = Run("failed", code="check-failed")
UNCONFIRMED = "not confirmed by the real failure"


def turn(result, kind="dead-host", **fields):
    outcome = {"result": result, "summary": f"it {result}", "code": "some-code", "caused_by": None}
    return {"kind": kind, **outcome, "longest_gap_ms": 9000, **fields}


@pytest.mark.parametrize(
    ("turns", "expected"),
    [
        ([turn("passed", longest_gap_ms=1000), turn("passed", longest_gap_ms=3000)], Run("passed", "{} s", 3)),
        ([turn("passed"), turn("skipped")], Run("passed", "{} s", 9)),
        ([turn("passed", "start-alone", recovery_ms=2000)], Run("passed", "{} s", 2)),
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


@pytest.fixture
def measure(monkeypatch, tmp_path):
    """Measures one cell from the given runs, all of which it must use. Needing another one interrupts it."""

    def run(drilled, real, name="dead-host", service=TRAEFIK):
        drilled = list(drilled)
        real = list(real)
        monkeypatch.setattr(Batch, "run_drill", lambda *_: {name: drilled.pop(0)})
        monkeypatch.setattr(Batch, "run_real", lambda *_: real.pop(0))
        Batch("playdead", service, [name], tmp_path).measure()
        assert drilled == real == []
        return results.load_row(tmp_path)[name]

    return run


@pytest.mark.parametrize(
    ("drilled", "real", "text", "doubt"),
    [
        ([PASSED], [PASSED], "2 s", None),
        ([PASSED] * 3, [FAILED, PASSED], "**varies: 2 s; fails (1 of 2 real runs)**", None),
        ([PASSED] * 3, [FAILED] * 3, "2 s, **but a real run failed**", UNCONFIRMED),
        ([PASSED, FAILED, FAILED], [FAILED], "**varies: 2 s (1 of 3); fails (2 of 3)**", None),
        ([PASSED], [UNTESTED] * 3, "2 s", UNCONFIRMED),
        ([FAILED] * 3, [FAILED], "**fails**", None),
        ([FAILED] * 3, [CHECK_FAILED], "**fails**", None),
        ([CHECK_FAILED] * 3, [FAILED] * 3, "**fails**", UNCONFIRMED),
        ([FAILED] * 3, [PASSED] * 3, "**fails**", UNCONFIRMED),
        ([FAILED] * 3, [Run("failed", code="exited")] * 3, "**fails**", UNCONFIRMED),
        ([FAILED] * 3, [UNTESTED] * 3, "**fails**", UNCONFIRMED),
        ([FAILED, PASSED, PASSED], [PASSED] * 3, "**varies: fails (1 of 3); 2 s (2 of 3)**", None),
        ([UNTESTED, PASSED, PASSED], [PASSED], "**varies: untested (1 of 3); 2 s (2 of 3)**", None),
        ([UNTESTED] * 3, [], "**untested**", "untested"),
    ],
)
def test_the_runs_of_a_cell_and_its_text(measure, drilled, real, text, doubt):
    cell = measure(drilled, real)
    assert f"| dead-host | {text} |" in page.render_details(Results(rows={TRAEFIK: {"dead-host": cell}}))
    assert cell.doubt(is_compared=True) == doubt


def test_a_real_round_and_a_pass_with_fixed_settings_are_not_compared(measure):
    assert measure([FAILED] * 3, [], name="all-restart") == Cell([FAILED] * 3)
    assert measure([PASSED], [], service=Service("traefik", "fixed")) == Cell([PASSED])


def test_resuming_keeps_every_verdict_and_repeats_only_what_is_missing(measure, tmp_path):
    measure([PASSED], [PASSED], name="election")
    measure([UNTESTED] * 3, [])
    for drilled, real in ([FAILED], []), ([FAILED] * 2, [PASSED, UNTESTED]):
        with pytest.raises(IndexError):
            measure(drilled, real)
        assert results.load_row(tmp_path)["dead-host"].doubt(is_compared=True) == "unfinished"
    measure([], [PASSED] * 2)
    measure([], [])
    expected = {"dead-host": Cell([FAILED] * 3, [PASSED] * 3), "election": Cell([PASSED], [PASSED])}
    assert results.load_row(tmp_path) == expected


def test_a_drill_that_ctrl_c_has_ended_is_not_saved(monkeypatch, tmp_path):
    results.save_cells({"dead-host": Cell([FAILED])}, tmp_path)
    monkeypatch.setattr(Batch, "run_drill", lambda *_: IS_INTERRUPTED.set() or {"dead-host": UNTESTED})
    Batch("playdead", TRAEFIK, ["dead-host"], tmp_path).measure()
    IS_INTERRUPTED.clear()
    assert results.load_row(tmp_path) == {"dead-host": Cell([FAILED])}


def test_resuming_drops_a_pause_but_keeps_a_doubt_about_the_service(measure):
    doubt = Run("untested", code="watches-missing")
    measure([Run("untested", code="paused"), doubt, PASSED], [PASSED])
    assert measure([PASSED], []).runs == [doubt, PASSED, PASSED]


def test_a_resumed_run_lists_each_version_once(tmp_path):
    for versions in {"etcd": "3.5", "vault": "2"}, {"etcd": "3.6"}, {"etcd": "3.5"}:
        save_versions(versions, tmp_path)
    assert results.load(tmp_path).versions == {"etcd": "3.5; 3.6", "vault": "2"}


def test_a_contradiction_is_shown_even_if_a_later_run_agrees():
    row = {"dead-host": Cell([PASSED], [FAILED, PASSED]), "election": Cell([FAILED], [PASSED])}
    text = page.render_details(Results(rows={TRAEFIK: row}))
    assert "| Traefik, defaults | dead-host | passed | failed: stuck on etcd1; passed |" in text
    assert "| Total |  | 0 of 1; 1 varying | 0 of 1 |" in text
    assert "dead-host (1 of 2 real runs), election |" in page.render_failures(Results(rows={TRAEFIK: row}))


def test_a_failed_round_is_listed_under_its_worst_cause():
    row = {"dead-host": Cell([FAILED, CHECK_FAILED]), "election": Cell([FAILED, PASSED]), "restore": Cell([PASSED])}
    assert page.render_failures(Results(rows={TRAEFIK: row})).splitlines()[2:] == [
        "| Traefik | Acts without its lock or key | dead-host | - |",
        "| Traefik | Does not fail over in time | election (1 of 2 runs) | - |",
    ]


def test_only_complete_results_replace_the_tables(tmp_path):
    rows = {service: {name: Cell([FAILED]) for name in ROUNDS} for service in catalog.services(list(PROGRAMS))}
    rows[TRAEFIK]["dead-host"].real = [FAILED]
    save_versions({"traefik": "9.9"}, tmp_path)
    for service, row in rows.items():
        (tmp_path / service.name).mkdir()
        results.save_cells(row, tmp_path / service.name)
    loaded = results.load(tmp_path)
    assert loaded == Results({"traefik": "9.9"}, rows)
    assert page.is_complete(loaded)

    old = (ROOT / "docs/evidence/etcd-services.md").read_text()
    assert "| Traefik | 9.9 |" in replace_generated(old, "scripts/etcd-services", page.render_details(loaded))
    assert "new table" in replace_generated(old, "scripts/etcd-services (failures)", "new table")

    del loaded.rows[TRAEFIK]["election"]
    assert not page.is_complete(loaded)
    del loaded.rows[TRAEFIK]
    assert not page.is_complete(loaded)


@pytest.mark.parametrize(
    ("cell", "parts"), [(Cell([FAILED] * 3, [FAILED]), 2), (Cell([UNTESTED] * 3), 0), (Cell([PASSED]), 0)]
)
def test_only_a_run_with_all_verdicts_is_published(monkeypatch, cell, parts):
    published = []
    monkeypatch.setattr(evidence, "publish", lambda name, *_: published.append(name))
    rows = {service: {name: Cell([PASSED], [PASSED]) for name in ROUNDS} for service in catalog.services(list(PROGRAMS))}
    rows[TRAEFIK]["dead-host"] = cell
    report(Results({}, rows))
    assert published == ["etcd-services.md"] * parts


def test_every_folder_is_measured_with_its_settings():
    folders = [path for path in catalog.EXAMPLES.iterdir() if path.is_dir()]
    assert {folder.name for folder in folders} == set(PROGRAMS)
    for folder in folders:
        assert ("FIXED" in (folder / "start.sh").read_text()) == bool(PROGRAMS[folder.name].settings)
