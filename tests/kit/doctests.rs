// What the examples of the documentation need around them.

/// Namespaces that are gone when dropped.
struct Namespaces(Vec<String>);

impl Drop for Namespaces {
    fn drop(&mut self) {
        for name in &self.0 {
            ip(&format!("netns delete {name}"));
        }
    }
}

fn ip(line: &str) {
    let status = std::process::Command::new("ip").args(line.split(' ')).status();
    assert!(status.is_ok_and(|status| status.success()), "ip {line}");
}

/// Each with a loopback device, and an address on one segment with the others.
fn namespaces(names: &[&str]) -> Namespaces {
    let is_isolated = std::env::var_os("ISOLATE_CGROUPS").is_some();
    assert!(is_isolated, "this example adds network namespaces; run it with scripts/test");
    for name in names {
        ip(&format!("netns add {name}"));
        ip(&format!("-n {name} link set lo up"));
    }
    if let [one, other] = names {
        ip(&format!("-n {one} link add eth0 type veth peer name eth0 netns {other}"));
        for (name, address) in [(one, "10.0.0.1/24"), (other, "10.0.0.2/24")] {
            ip(&format!("-n {name} addr add {address} dev eth0"));
            ip(&format!("-n {name} link set eth0 up"));
        }
    }
    Namespaces(names.iter().map(|name| (*name).to_owned()).collect())
}
