//! A lab's etcd is not a process of the step that starts it.

use testkit::cli::program;
use testkit::labs::Lab;

#[test]
fn an_etcd_that_a_step_starts_outlives_the_run() {
    let lab = Lab::up(1);
    let playdead = format!("{} lab", program());
    let steps = format!("steps = [{{ run.command = '{playdead} kill etcd1 && {playdead} start etcd1' }}]");
    let (file, out) = (lab.file("start.toml", &steps), lab.file("made", "").replace("made", "out"));
    lab.done(&format!("run {file} --lab LAB --privileged --out {out}"));
    // The runner would restart a dead member, and record that.
    let events = std::fs::read_to_string(format!("{out}/events.jsonl")).unwrap();
    assert!(!events.contains(r#""event":"node""#), "{events}");
    lab.wait_until_healthy();
}
