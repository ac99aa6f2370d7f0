//! `PLAYDEAD_STRICT` belongs to a process, so each case runs in its own.

use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use playdead::{Fault, Netns};

#[testkit::slow_test]
fn every_ending_needs_hits() {
    for ending in ["drop", "heal", "finish"] {
        for (strict, setting, test, passes) in [
            ("0", "default", "empty", false),
            ("0", "default", "connect", true),
            ("0", "default", "read", true),
            ("0", "off", "empty", true),
            ("1", "off", "empty", false),
            ("1", "off", "connect", true),
        ] {
            let output = Command::new("unshare")
                .args(["--net", "sh", "-c", r#"ip link set lo up && exec "$@""#, "sh"])
                .arg(std::env::current_exe().unwrap())
                .args(["--exact", "--ignored", "api::strict::holder"])
                .envs([
                    ("PLAYDEAD_STRICT", strict),
                    ("STRICT_SETTING", setting),
                    ("STRICT_TEST", test),
                    ("STRICT_ENDING", ending),
                ])
                .output()
                .unwrap();
            let text = String::from_utf8_lossy(&output.stdout);
            let expected = if passes { "1 passed" } else { "nothing was tested" };
            assert!(
                output.status.success() == passes && text.contains(expected),
                "{strict} {setting} {test} {ending}: {text}"
            );
        }
    }
}

#[test]
#[ignore = "the child process of the test above"]
fn holder() {
    let test = std::env::var("STRICT_TEST").unwrap();
    let ending = std::env::var("STRICT_ENDING").unwrap();
    let listener = TcpListener::bind("127.0.0.1:7000").unwrap();
    let mut idle = TcpStream::connect("127.0.0.1:7000").unwrap();
    let _accepted = listener.accept().unwrap();

    let mut fault = Fault::dead_process("127.0.0.1:7000");
    if std::env::var("STRICT_SETTING").unwrap() == "off" {
        fault = fault.require_hits(false);
    }
    let fault = fault.inject(&Netns::current().unwrap()).unwrap();
    match test.as_str() {
        "connect" => assert!(TcpStream::connect("127.0.0.1:7000").is_err()),
        "read" => assert_eq!(idle.read(&mut [0]).unwrap(), 0),
        _ => {}
    }
    match ending.as_str() {
        "heal" => fault.heal().unwrap(),
        "finish" => drop(fault.finish().unwrap()),
        _ => drop(fault),
    }
}
