//! Replication between real Redis servers under `dead-process`.

use std::process::{Child, Command, Stdio};

use testkit::eventually;
use testkit::labs::Lab;
use testkit::servers::spawn_server;

/// Killed when dropped.
struct Redis(Child);

impl Redis {
    fn start(lab: &Lab, node: &str, more: &[&str]) -> Self {
        let directory = lab.file(&format!("redis-{node}/here"), "").replace("/here", "");
        let (namespace, own) =
            (format!("{}-{node}", lab.name), ["--protected-mode", "no", "--save", "", "--dir", &directory]);
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &namespace, "redis-server"]).args(own).args(more);
        Self(spawn_server(command.stdout(Stdio::null())))
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The replica has connected to its primary, not the other way round.
#[test]
fn the_primary_of_a_redis_replica_that_seems_dead_notices_at_once() {
    let lab = Lab::up(1);
    let _primary = Redis::start(&lab, "etcd1", &[]);
    let replicas = |number: u8| {
        // It does not listen at once.
        let info = || {
            String::from_utf8_lossy(&lab.run("lab exec LAB/etcd1 -- redis-cli info replication").stdout).into_owned()
        };
        eventually(&format!("the primary has {number} replicas"), || {
            info().contains(&format!("connected_slaves:{number}"))
        });
    };
    replicas(0);
    let replica = Redis::start(&lab, "agent", &["--replicaof", "10.77.0.11", "6379"]);
    for place in ["agent", "etcd1"] {
        replicas(1);
        lab.done(&format!("dead-process --node LAB/{place} agent:6379"));
        replicas(0);
        lab.done(&format!("heal --node LAB/{place} --no-require-hits"));
    }
    replicas(1);
    drop(replica);
    replicas(0);
}
