//! Every backend gives the same verdict for every ending of a fault, and every entry point reports each verdict. The
//! tables are in `endings/table.sh`, and `services` runs their Go column.

use std::env;
use std::time::Duration;

use playdead::{Fault, Netns, Partition, SlowLink};

testkit::shell_tests!();

#[test]
#[ignore = "not a test: the library's entry point in endings/table.sh"]
fn library_process() {
    let variable = |name| env::var(name).unwrap();
    let [client, server] = ["CLIENT", "SERVER"].map(|name| Netns::named(&variable(name)).unwrap());
    let lease = Some(Duration::from_secs(variable("LEASE").parse().unwrap())).filter(|lease| !lease.is_zero());
    let inject = |fault| lease.into_iter().fold(fault, Fault::lease).require_hits(false).inject(&client);
    let fault = match variable("KIND").as_str() {
        "partition" => lease
            .into_iter()
            .fold(Partition::new().group([&client]).group([&server]), Partition::lease)
            .require_hits(false)
            .inject(),
        "slow" => inject(Fault::slow("db", SlowLink::new().delay(Duration::from_millis(1)))),
        _ => inject(Fault::dead_host("db")),
    };
    let fault = fault.unwrap();
    assert!(std::process::Command::new("pause").status().unwrap().success());
    let verdict = if variable("STRICT") == "true" {
        fault.finish().and_then(|outcome| {
            let is_tested = outcome.hits() > Some(0) && outcome.early_ends().is_empty();
            assert_eq!(outcome.require_hits().is_ok(), is_tested, "{outcome:?}");
            outcome.require_hits()
        })
    } else {
        fault.heal()
    };
    if let Err(error) = verdict {
        println!("{error}");
        std::process::exit(3);
    }
}
