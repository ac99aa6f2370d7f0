//! The scenarios in `scripts/scenarios` that need NATS or ZooKeeper.

use testkit::scenarios::run_shipped;

#[testkit::extra_test]
fn statefulset_nats() {
    let summary = run_shipped("statefulset-nats", 3);
    assert_eq!(summary.matches("as expected: deadlock: the readiness check of nats1").count(), 2, "{summary}");
}

#[testkit::extra_test]
fn statefulset_zookeeper() {
    let summary = run_shipped("statefulset-zookeeper", 3);
    assert_eq!(summary.matches("as expected: deadlock: the readiness check of zk1").count(), 2, "{summary}");
}
