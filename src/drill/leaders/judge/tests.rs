//! Each case draws a round, with one character per second. `drill/tests/leaders_replay.rs` has real rounds.

use std::time::Duration;

use super::recording::{Answer, Check, CopyRecording, IsolatedMember, NotReady, PairRecording, Span};
use crate::drill::leaders::plan::{Coordinator, PairPlan};
use crate::record::PairReport;

/// The first checks of a copy do not count, so the drawings begin here.
const START: u64 = 10;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn check(start: u64, end: u64, answer: Answer) -> Check {
    Check { span: Span { start: ms(start), end: ms(end) }, answer }
}

/// Takes the strips of a report, with `*` for a frozen second. The TTL is 3 s, and the limit 2 s.
fn round<const N: usize>(name: &str, strips: [&str; N]) -> PairRecording {
    let failure = PairPlan::named(name).unwrap();
    let mut bounds = Vec::new();
    let mut end = Duration::from_secs(START);
    for part in strips[0].split('|') {
        end += Duration::from_secs(part.len() as u64);
        bounds.push(end);
    }

    let copies: Vec<_> = (1..).zip(strips).map(|(number, strip)| draw_copy(&format!("copy{number}"), strip)).collect();
    let kill = copies.iter().flat_map(|copy| &copy.absences).find(|absence| Some(&absence.span.start) == bounds.get(2));
    PairRecording {
        failure,
        ttl: ms(3000),
        limit: ms(2000),
        fault: Span { start: bounds[0], end: bounds[1] },
        kill: kill.map_or_default(|absence| absence.span),
        copies,
        is_complete: true,
        end,
        ..PairRecording::default()
    }
}

/// Both copies are checked at the same moments, which is the worst case for finding an overlap.
fn draw_copy(name: &str, strip: &str) -> CopyRecording {
    let mut copy = CopyRecording::new(name.into());
    copy.end_absence(Duration::ZERO);
    for (second, symbol) in (START..).zip(strip.replace('|', "").chars()) {
        let start = second * 1000;
        let answer = match symbol {
            'L' => Answer::Yes,
            '.' => Answer::No,
            '?' => Answer::Timeout,
            _ => {
                match symbol {
                    _ if copy.is_absent() => {}
                    '*' => copy.begin_freeze(ms(start)),
                    _ => copy.begin_downtime(ms(start)),
                }
                continue;
            }
        };
        copy.end_absence(ms(start));
        copy.checks.extend((start..start + 1000).step_by(250).map(|at| check(at + 1, at + 200, answer)));
    }
    copy
}

fn code(round: &PairRecording) -> &'static str {
    round.outcome().code()
}

fn details(round: &PairRecording) -> PairReport {
    round.judge().pair().unwrap().clone()
}

fn sound() -> PairRecording {
    round("leader-cut-off", ["LL|LL....|...|...LLLLL", "..|...LLL|LLL|---....."])
}

#[test]
fn each_rule_fails_its_round_and_spares_the_nearest_sound_one() {
    #[rustfmt::skip]
    let cases = [
        ("ok",                "leader-cut-off",   ["LL|LLL...|...|..LLLLL",          "..|...LLL|LLL|---...."]),
        ("two-leaders",       "leader-cut-off",   ["LL|LLLL..|...|..LLLLL",          "..|...LLL|LLL|---...."]),
        ("two-leaders",       "leader-cut-off",   ["LL|LLL???|L..|..LLLLL",          "..|...LLL|LLL|---...."]),
        // A leader without a quorum does not fill the gap.
        ("ok",                "leader-cut-off",   ["LL|LLLL..|...|..LLLLL",          "..|....LL|LLL|---...."]),
        ("no-leader",         "leader-cut-off",   ["LL|LLLLLL|LLL|---....",          "..|......|...|..LLLLL"]),
        ("no-leader",         "leader-cut-off",   ["LL|........|..........|..LLLLL", "..|...LLLLL|.....LLLLL|---...."]),
        ("no-leader",         "leader-cut-off",   ["LL|......|...|......",           "..|...LLL|LLL|------"]),
        ("no-leader",         "leader-cut-off",   ["LL|......|...|..LLLLL......",    "..|...LLL|LLL|----........."]),
        // The standby gives up after each promotion.
        ("no-leader",         "leader-cut-off",   ["LL|..........|LLLLL|---....",    "..|..LL-.LL-.|.....|..LLLLL"]),
        ("ok",                "leader-cut-off",   ["LL|.........|...|..LLLLL",       "..|..L.LLLLL|LLL|---...."]),
        ("ok",                "leader-no-quorum", ["LL|LL.......|...|..LLLLL",      "..|....LLLLL|LLL|---...."]),
        ("two-leaders",       "leader-no-quorum", ["LL|LLLLLLLLL|...|..LLLLL",      "..|....LLLLL|LLL|---...."]),
        // A leader without a quorum does not count.
        ("no-leader",         "leader-no-quorum", ["LL|LLLLLLLLL|LLLLL|---....",    "..|.........|.....|..LLLLL"]),
        ("ok",                "leader-frozen",    ["LL|******|LLLLL..|..LLLLL",      "..|...LLL|LLLLLLL|---...."]),
        ("two-leaders",       "leader-frozen",    ["LL|******|LLLLLL.|..LLLLL",      "..|...LLL|LLLLLLL|---...."]),
        ("no-leader",         "leader-frozen",    ["LL|******|LLLLLLL|---....",      "..|......|.......|..LLLLL"]),
        // A marker file is removed just after the start.
        ("ok",                "standby-cut-off",  ["LL|LLLLLL|LLL|---L...",          "..|......|...|..LLLLL"]),
        ("two-leaders",       "standby-cut-off",  ["LL|LLLLLL|LLL|---LL..",          "..|......|...|..LLLLL"]),
        ("two-leaders",       "standby-cut-off",  ["LL|LLLLLL|LLL|---....",          "..|....LL|...|..LLLLL"]),
        ("no-leader",         "standby-cut-off",  ["LL|LLL...|...LLLLL|---....",     "..|......|........|..LLLLL"]),
        // Only the time after the return of the quorum counts.
        ("ok",                "both-alone",       ["LL|L.......|....LLLLL|---....",  "..|........|.........|..LLLLL"]),
        ("no-leader",         "both-alone",       ["LL|LLLLLLLL|.....LLLLL|---....", "..|........|..........|..LLLLL"]),
        ("two-leaders",       "both-alone",       ["LL|L....L..|LLLLL|---....",      "..|.....L..|.....|..LLLLL"]),
        ("ok",                "leader-blips",     ["LL|LL.LL.LL.LL.|LLL",            "..|............|..."]),
        ("needless-takeover", "leader-blips",     ["LL|LLL...|...",                  "..|....LL|LLL"]),
        ("needless-takeover", "leader-blips",     ["LL|LLLLLL|...",                  "..|......|..L"]),
        ("no-leader",         "leader-blips",     ["LL|LLL...|...",                  "..|......|..."]),
        ("ok",                "server-restart",   ["LL|L|.....|..LLLLL",             "..|.|LLLLL|---...."]),
        ("two-leaders",       "server-restart",   ["LL|L|LL...|..LLLLL",             "..|.|.LLLL|---...."]),
        ("ok",                "both-forgotten",   ["LL||L...LLLLL|---....",          "..||.........|..LLLLL"]),
        ("no-leader",         "both-forgotten",   ["LL||LLLLLLLLL|-------",          "..||.........|......."]),
        ("ok",                "leader-restarts",  ["LL|-|........|..LLLLL",          "..|.|...LLLLL|---...."]),
        ("two-leaders",       "leader-restarts",  ["LL|-|.LLLLLLL|..LLLLL",          "..|.|...LLLLL|---...."]),
        ("no-leader",         "leader-restarts",  ["LL|-|........|..LLLLL",          "..|.|........|---...."]),
        ("unsteady",          "leader-blips",     ["L.|......|...",                  ".L|LLLLLL|LLL"]),
        ("unsteady",          "leader-cut-off",   ["L.|......|...|..LLLLL",          ".L|LLLLLL|LLL|---...."]),
    ];
    for (expected, failure, strips) in cases {
        assert_eq!(code(&round(failure, strips)), expected, "{failure:?} {strips:#?}");
    }
}

#[test]
fn any_of_three_copies_can_take_over_or_be_the_second_leader() {
    for (expected, both_led_ms, strips) in [
        ("ok", 0.0, ["LL|LLLLLL|LLL|---....", "..|..----|...|.......", "--|......|...|..LLLLL"]),
        ("two-leaders", 1949.0, ["LL|LLLLLL|LLL|---....", "..|..----|...|..LLLLL", "--|....LL|...|......."]),
        ("two-leaders", 2949.0, ["LL|LLLLLL|LLL|---....", "..|..----|.LL|..LLLLL", "--|......|LLL|......."]),
        ("no-leader", 0.0, ["LL|LLLLLL|LLL|-------", "..|..----|...|.......", "--|......|...|......."]),
    ] {
        let recording = round("three-copies", strips);
        assert_eq!((code(&recording), details(&recording).both_led_ms), (expected, both_led_ms), "{strips:#?}");
    }
}

#[test]
fn another_server_may_hand_over_in_the_blips() {
    for (expected, strips) in [
        ("ok", ["LL|LLL...|...", "..|....LL|LLL"]),
        ("two-leaders", ["LL|LLLLL.|...", "..|....LL|LLL"]),
        ("no-leader", ["LL|LLL...|...", "..|......|..."]),
        ("step-down-unseen", ["LL|LLL???|...", "..|....LL|LLL"]),
    ] {
        let recording = PairRecording { coordinator: Coordinator::Server, ..round("leader-blips", strips) };
        assert_eq!(code(&recording), expected, "{strips:#?}");
    }
}

#[test]
fn the_gap_of_a_cut_off_leader_counts_from_the_return_of_the_server() {
    let recording = round("cut-and-restart", ["LL|L..........|...|..LLLLL", "..|.......LLLL|LLL|---...."]);
    for (restarted, expected) in [(13, "no-leader"), (15, "ok")] {
        let restarted = Some(Duration::from_secs(restarted));
        assert_eq!(code(&PairRecording { restarted, ..recording.clone() }), expected);
    }
}

#[test]
fn no_result_on_another_server_mentions_etcd() {
    let drawings = [
        ["LL|LLLLLL|...|..LLLLL", "..|...LLL|LLL|---...."],
        ["LL|......|LLL|..LLLLL", "..|...LLL|LLL|---...."],
        ["LL|......|...|..LLLLL", "..|...LLL|LLL|---..LL"],
        ["LL|......|...|.......", "..|......|...|-------"],
        ["LL|??????|...|..LLLLL", "..|...LLL|LLL|---...."],
        ["LL|LL....|...|..LLLLL", "..|...LLL|LLL|---...."],
    ];
    for plan in PairPlan::all_for(Coordinator::Server) {
        for strips in drawings {
            let recording =
                PairRecording { coordinator: Coordinator::Server, has_missed: true, ..round(plan.name, strips) };
            let text = recording.judge().details(None).join("\n");
            assert!(!text.is_empty() && !["etcd", "lease", "quorum"].iter().any(|word| text.contains(word)), "{text}");
        }
    }
}

#[test]
fn the_runner_gives_a_late_term_the_time_to_become_steady() {
    for (standby, is_overdue) in
        [("..|....|LL", false), ("..|....|L.", true), ("..|....|..", true), ("..|...|.", false)]
    {
        let leader = standby.replace('L', ".").replacen("..", "LL", 1);
        assert_eq!(round("leader-cut-off", [&leader, standby]).is_leader_overdue(), is_overdue, "{standby}");
    }
}

#[test]
fn a_short_overlap_is_not_rounded_to_zero() {
    for (length, expected) in [(1, "less than 0.1 s"), (49, "less than 0.1 s"), (50, "0.1 s"), (160, "0.2 s")] {
        let mut recording = round("leader-blips", ["LL|LLLLLL|LLL", "..|......|..."]);
        let standby = recording.copies[1].checks.iter_mut().find(|check| check.span.start == ms(14_001)).unwrap();
        *standby = check(14_001, 14_001 + length, Answer::Yes);

        assert_eq!(details(&recording).describe_times(), [format!("both led for {expected}")]);
        let reason = &recording.judge().reasons[0];
        assert!(reason.starts_with(&format!("both copies led for {expected}, ")), "{reason}");
    }
}

#[test]
fn two_leaders_need_a_whole_check_inside_an_unbroken_run() {
    use Answer::{No, Timeout, Yes};
    for (outer, inner, is_overlap) in [
        (vec![check(0, 100, Yes), check(250, 350, Yes)], check(120, 220, Yes), true),
        // The hand-over can lie anywhere inside the checks.
        (vec![check(0, 100, Yes), check(250, 350, Yes)], check(120, 260, Yes), false),
        (vec![check(0, 100, Yes), check(250, 350, No)], check(120, 220, Yes), false),
        (vec![check(0, 100, Yes), check(250, 3250, Timeout), check(3300, 3400, Yes)], check(500, 600, Yes), false),
        // Slow checks follow each other without a pause.
        (vec![check(0, 900, Yes), check(900, 1800, Yes), check(1800, 2700, Yes)], check(900, 1800, Yes), true),
    ] {
        for (first, second) in [(outer.clone(), vec![inner]), (vec![inner], outer.clone())] {
            let copies = [first, second].map(|checks| CopyRecording { checks, ..CopyRecording::default() });
            let recording = PairRecording { copies: copies.into(), ..PairRecording::default() };
            assert_eq!(!recording.two_leader_spans().is_empty(), is_overlap, "{outer:?} {inner:?}");
        }
    }
}

#[test]
fn a_round_without_evidence_does_not_pass() {
    let not_ready = NotReady { copy: 0, waited: Span { start: ms(0), end: ms(1) }, reason: String::new() };
    for (expected, is_excusable, recording) in [
        ("ok", false, PairRecording { longest_pause: ms(2000), ..sound() }),
        ("paused", false, PairRecording { longest_pause: ms(4000), ..sound() }),
        ("not-affected", false, PairRecording { has_missed: true, ..sound() }),
        ("inconclusive", false, PairRecording { fault_problems: vec!["removed".into()], ..sound() }),
        ("etcd-unhealthy", false, PairRecording { unhealthy_cluster: Some(String::new()), ..sound() }),
        ("server-down", false, PairRecording { server_problem: Some(String::new()), ..sound() }),
        ("unsteady", false, PairRecording { is_complete: false, ..sound() }),
        ("not-rejoined", true, PairRecording { not_ready: Some(not_ready), is_complete: false, ..sound() }),
    ] {
        assert_eq!((code(&recording), recording.judge().is_due_to_client), (expected, is_excusable));
    }
}

fn with_isolated_member(strips: [&str; 2], is_used_by_standby: bool) -> PairRecording {
    let isolated = Some(IsolatedMember { name: "etcd3".into(), candidates: Vec::new(), is_used_by_standby });
    PairRecording { isolated, ..round("leader-no-quorum", strips) }
}

#[test]
fn a_leader_that_ignores_the_isolated_member_does_not_pass() {
    let recording = with_isolated_member(["LL|LL.......|...|..LLLLL", "..|....LLLLL|LLL|---...."], false);
    let report = PairRecording { has_missed: true, ..recording }.judge();
    assert_eq!(report.reasons, ["copy1 did not use etcd3 while both were cut off"]);

    let etcd = report.etcd.unwrap();
    assert_eq!((etcd.outcome.code(), etcd.roles.members), ("not-affected", vec!["etcd3".into()]));
}

#[test]
fn the_hint_blames_a_shared_member_only_for_a_gap_under_the_partition() {
    let under_partition = ["LL|L??????|LLLLL|---....", "..|.......|.....|..LLLLL"];
    let after_kill = ["LL|LL.......|...|......", "..|....LLLLL|LLL|------"];
    for (strips, is_shared, expected) in [
        (under_partition, true, "copy2 also used etcd3"),
        (under_partition, false, "keep campaigning"),
        (after_kill, true, "keep campaigning"),
    ] {
        let recording = with_isolated_member(strips, is_shared);
        let hint = recording.judge().hint.unwrap();
        assert!(hint.starts_with(expected), "{hint}");
        assert_eq!((code(&recording), recording.advise_fencing()), ("no-leader", None));
    }
}

#[test]
fn a_pause_of_drill_excuses_a_gap_but_not_two_leaders() {
    for (expected, first) in [("paused", "LL|......|...|......"), ("two-leaders", "LL|LLLLLL|...|...LLL")] {
        let recording = round("leader-cut-off", [first, "..|...LLL|LLL|------"]);
        assert_eq!(code(&PairRecording { longest_pause: ms(4000), ..recording }), expected);
    }
}

#[test]
fn a_victim_that_stops_answering_beside_a_leader_does_not_pass() {
    #[rustfmt::skip]
    let cases = [
        (true,  "leader-cut-off",   ["LL|??????|...|..LLLLL",         "..|...LLL|LLL|---...."]),
        (true,  "leader-cut-off",   ["LL|L.????|...|..LLLLL",         "..|...LLL|LLL|---...."]),
        (true,  "leader-cut-off",   ["LL|L????.|...|..LLLLL",         "..|...LLL|LLL|---...."]),
        (true,  "leader-cut-off",   ["LL|L.....|???|..LLLLL",         "..|...LLL|LLL|---...."]),
        (false, "leader-cut-off",   ["LL|???...|...|..LLLLL",         "..|...LLL|LLL|---...."]),
        (false, "leader-cut-off",   ["LL|L...?.|...|..LLLLL",         "..|...LLL|LLL|---...."]),
        // After an exit, the next run can lead again while it is cut off.
        (true,  "leader-cut-off",   ["LL|L-????|...|..LLLLL",         "..|...LLL|LLL|---...."]),
        (false, "leader-cut-off",   ["LL|L....-|???|..LLLLL",         "..|...LLL|LLL|---...."]),
        (false, "leader-restarts",  ["LL|-|?????...|..LLLLL",         "..|.|...LLLLL|---...."]),
        (true,  "leader-cut-off",   ["LL|L????-|...|..LLLLL",         "..|...LLL|LLL|---...."]),
        (true,  "leader-no-quorum", ["LL|LL???????|...|..LLLLL",      "..|....LLLLL|LLL|---...."]),
        (true,  "leader-frozen",    ["LL|******|????????|..LLLLL",    "..|...LLL|LLLLLLLL|---...."]),
        (false, "leader-frozen",    ["LL|******|?????...|..LLLLL",    "..|...LLL|LLLLLLLL|---...."]),
        (true,  "standby-cut-off",  ["LL|LLLLLL|LLL|---....",         "..|??????|...|..LLLLL"]),
        (true,  "both-alone",       ["LL|????????|LLLLL|---....",     "..|????????|.....|..LLLLL"]),
        (false, "both-alone",       ["LL|????????|LLLLL|---....",     "..|........|.....|..LLLLL"]),
        (false, "leader-blips",     ["LL|LL???LLLL|LLL",              "..|.........|..."]),
    ];
    for (is_unseen, failure, strips) in cases {
        let recording = round(failure, strips);
        let expected = if is_unseen { "step-down-unseen" } else { "ok" };
        assert_eq!((code(&recording), details(&recording).is_step_down_unseen), (expected, is_unseen), "{strips:#?}");
    }
}

/// From the cut until the kill, each check of the copy takes `length`, and before the cut `usual`.
fn set_check_times(recording: &mut PairRecording, copy: usize, usual: u64, length: u64) {
    for check in &mut recording.copies[copy].checks {
        if check.span.start < recording.fault.start {
            check.span.start = check.span.end.saturating_sub(ms(usual));
        } else if check.span.start < recording.kill.start {
            check.span.end = check.span.start + ms(length);
        }
    }
}

#[test]
fn a_check_with_its_own_timeout_does_not_show_a_step_down() {
    for (usual, of_leader, of_standby, expected) in [
        (20, 1020, 20, "step-down-unseen"),
        (20, 120, 20, "step-down-unseen"),
        (500, 1000, 500, "step-down-unseen"),
        (20, 90, 20, "ok"),
        // The check is always slow, or the machine is busy.
        (500, 600, 500, "ok"),
        (20, 400, 300, "ok"),
    ] {
        let mut recording = round("leader-cut-off", ["LL|........|...|..LLLLL", "..|...LLLLL|LLL|---...."]);
        set_check_times(&mut recording, 0, usual, of_leader);
        set_check_times(&mut recording, 1, usual, of_standby);
        assert_eq!(code(&recording), expected, "{usual} {of_leader} {of_standby}");
    }
}

#[test]
fn a_yes_just_after_the_freeze_advises_fencing() {
    for (after_resume, notes) in [("L......", 1), (".......", 0)] {
        let recording =
            round("leader-frozen", [&format!("LL|******|{after_resume}|..LLLLL"), "..|...LLL|LLLLLLL|---...."]);
        assert_eq!((code(&recording), recording.advise_fencing().iter().count()), ("ok", notes));
    }
}

#[test]
fn the_report_has_the_strips_and_the_times() {
    let strips = ["LLL|LLLLL.|...|..LLLLL", "...|...LLL|LLL|---...."];
    let pair = details(&round("leader-cut-off", strips));
    assert_eq!([&pair.copies[0].each_second, &pair.copies[1].each_second], strips);

    let times = [Some(pair.both_led_ms), Some(pair.neither_led_ms), pair.takeover_ms, pair.takeover_after_kill_ms];
    assert_eq!(times, [1949.0, 2051.0, 3200.0, 2200.0].map(Some));
}
