//! Concurrent runs of `lab up`.

use std::process::Command;

use testkit::cli::{at_once, playdead, refusal, succeeded};
use testkit::labs::Lab;

fn lab_up(name: &str) -> Command {
    let mut command = playdead();
    command.args(["lab", "--lab", name, "up", "--etcd", "1"]);
    command
}

#[test]
fn two_labs_at_once_are_both_made_and_of_two_with_one_name_one_is() {
    let names = ["a", "b"].map(|letter| format!("par{letter}{}", std::process::id()));
    // Gone when dropped.
    let _labs = names.clone().map(|name| Lab { name });
    let made = at_once(names.iter().map(|name| lab_up(name)).collect());
    assert_eq!(succeeded(&made), 2, "{made:?}");
    let lab = Lab { name: format!("parc{}", std::process::id()) };
    let made = at_once((0..2).map(|_| lab_up(&lab.name)).collect());
    assert_eq!(succeeded(&made), 1, "{made:?}");
    let loser = made.iter().find(|output| !output.status.success()).unwrap();
    assert!(refusal(loser).contains(&lab.name), "{loser:?}");
    let status = lab.json("lab status --lab LAB");
    assert_eq!(status["labs"][0]["nodes"].as_array().unwrap().len(), 3, "{status}");
}
