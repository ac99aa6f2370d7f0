//! Compares a transcript of today's build with that of a release.

use std::mem::discriminant;

use serde_json::{Value, json};

/// Fields whose values are prose or measurements. They must still exist and have the same type.
const VOLATILE: &str = "about allowed bytes each_second error errors first_error first_line found gaps holder_pid \
                        inconclusive last_messages listeners max median namespace nanos note notes packets pid plan \
                        raw_packets recovery_successes rules said secs seen sent since successes summary term text \
                        version wall what why";

/// `--leads` runs them by default, after all rounds of the release.
const NEW_ROUNDS: [&str; 3] = ["both-forgotten", "leader-restarts", "three-copies"];

fn may_differ(path: &str, key: &str, released: &Value) -> bool {
    let is_time = matches!(key.rsplit(['_', '-']).next(), Some("ms" | "ns" | "s" | "ends"));
    let is_volatile = VOLATILE.split(' ').any(|volatile| volatile == key)
        || (is_time && !["lease_ms", "up_ms", "down_ms"].contains(&key));
    let has_fields = released.is_object() || released.get(0).is_some_and(Value::is_object);
    // The number of retransmissions during a probe depends on timing.
    (is_volatile && !has_fields) || (path.contains(".observations[") && ["steps", "tcp"].contains(&key))
}

/// Whether the value is a message in a list, or a hint. Its wording may change, but not the number of messages.
fn is_message(path: &str) -> bool {
    let field = path.rsplit('.').next().unwrap_or(path);
    field == "hint" || ["failed[", "problems[", "reasons["].iter().any(|list| field.starts_with(list))
}

fn ends_with_new_rounds(steps: &[Value]) -> bool {
    steps.iter().map(|step| step["text"].as_str().unwrap_or_default()).collect::<Vec<_>>().ends_with(&NEW_ROUNDS)
}

/// Lists what `today` has lost or changed. New fields and capabilities are allowed. `keep` and the
/// [`NEW_ROUNDS`] have upgrade steps.
pub(crate) fn differences(path: &str, released: &Value, today: &Value) -> Vec<String> {
    match (released, today) {
        (Value::Object(released), Value::Object(today)) => {
            let field = |(key, old): (&String, &Value)| match today.get(key) {
                None => vec![format!("{path}.{key} is missing")],
                Some(new) if may_differ(path, key, old) && discriminant(old) == discriminant(new) => vec![],
                Some(new) => differences(&format!("{path}.{key}"), old, new),
            };
            released.iter().flat_map(field).collect()
        }
        (Value::Array(released), Value::Array(today)) if path.ends_with(".capabilities") => released
            .iter()
            .filter(|name| *name != "keep-connections" && !today.contains(name))
            .map(|name| format!("{path} lacks {name}"))
            .collect(),
        (Value::Array(_), Value::Array(steps)) if ends_with_new_rounds(steps) => {
            differences(path, released, &steps[..steps.len() - NEW_ROUNDS.len()].into())
        }
        (Value::Array(released), Value::Array(today)) if released.len() == today.len() => {
            let items = released.iter().zip(today).enumerate();
            items.flat_map(|(index, (old, new))| differences(&format!("{path}[{index}]"), old, new)).collect()
        }
        (Value::String(_), Value::String(_)) if is_message(path) => Vec::new(),
        _ if released == "keep" && today == "reset" => Vec::new(),
        _ if released == today => Vec::new(),
        _ => vec![format!("{path} was {released}, is {today}")],
    }
}

#[test]
fn only_new_fields_prose_and_measurements_may_differ() {
    let released = json!({ "code": 0, "text": "a", "took_ms": 1, "lease_ms": 5, "faults": [{ "held": true }] });
    let count = |key: &str, value: Value| {
        let mut today = released.clone();
        today[key] = value;
        differences("", &released, &today).len()
    };
    assert_eq!([count("new", json!(1)), count("text", json!("b")), count("took_ms", json!(2))], [0; 3]);
    assert_eq!([count("code", json!(3)), count("text", json!(null)), count("lease_ms", json!(6))], [1; 3]);
    assert_eq!([count("faults", json!([])), count("faults", json!([{}]))], [1; 2]);
}

#[test]
fn messages_may_be_reworded_but_not_added_or_removed() {
    let count = |today: Value| differences("", &json!({ "reasons": ["a"] }), &json!({ "reasons": today })).len();
    assert_eq!([json!(["b"]), json!([]), json!(["a", "b"]), json!([1])].map(count), [0, 1, 1, 1]);
}

#[test]
fn capabilities_may_be_added_but_not_removed() {
    let (fewer, more) = (json!({ "capabilities": ["slow"] }), json!({ "capabilities": ["flap", "slow"] }));
    assert_eq!([differences("", &fewer, &more).len(), differences("", &more, &fewer).len()], [0, 1]);
}
