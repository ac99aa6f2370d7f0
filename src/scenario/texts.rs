//! Names that stand for something: `{{NAME}}` in any text of a step.

use std::collections::BTreeMap;

use super::file::{Action, Inject, ReadyCheck, Run, Step, Test};

/// Puts values for names into every text of a step.
///
/// # Errors
/// The first name that stands for nothing.
pub(super) fn fill(step: &mut Step, values: &BTreeMap<String, String>) -> Result<(), String> {
    texts(step).into_iter().try_for_each(|text| {
        *text = filled(text, values)?;
        Ok(())
    })
}

/// Braces that hold anything else than a plain name are left alone: commands have uses for them.
fn filled(text: &str, values: &BTreeMap<String, String>) -> Result<String, String> {
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("{{") {
        out.push_str(before);
        if let Some((name, behind)) = after.split_once("}}").filter(|(name, _)| is_name(name)) {
            let value =
                values.get(name).ok_or_else(|| format!("{{{{{name}}}}} is undefined; add a pick step first"))?;
            out.push_str(value);
            rest = behind;
        } else {
            out.push_str("{{");
            rest = after;
        }
    }
    Ok(out + rest)
}

/// Letters, digits, dashes and underscores.
pub(super) fn is_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
}

fn texts(step: &mut Step) -> Vec<&mut String> {
    let mut texts: Vec<_> = match &mut step.action {
        Action::Inject(Inject::Arguments(words)) | Action::Probe(words) => vec![words],
        Action::Heal(names) | Action::Do(_, names) => names.0.iter_mut().collect(),
        Action::Restart(restart) => {
            let command = if let ReadyCheck::Command(command) = &mut restart.ready { Some(command) } else { None };
            restart.nodes.0.iter_mut().chain(command).collect()
        }
        // Those of a storm are words of the command line.
        Action::Run(run) if run.is_shown => Vec::new(),
        Action::Run(run) => run_texts(run),
        Action::Wait(condition) | Action::Expect(condition) => match &mut condition.test {
            Test::Probe(text) | Test::Hits { fault: text, .. } => vec![text],
            Test::Recovered(_) => Vec::new(),
            Test::Command(run) => run_texts(run),
            Test::Cluster(test) => {
                test.claims.iter_mut().flat_map(|(_, names)| &mut names.0).chain(&mut test.from).collect()
            }
        },
        Action::Pick(pick) => pick.of.0.iter_mut().chain(&mut pick.command).chain(&mut pick.node).collect(),
        Action::Inject(Inject::Request(_)) | Action::Sleep(_) | Action::Repeat(_) | Action::OneOf(_) => Vec::new(),
    };
    texts.extend(&mut step.name);
    texts
}

fn run_texts(run: &mut Run) -> Vec<&mut String> {
    [&mut run.command].into_iter().chain(&mut run.node).chain(&mut run.output).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_filled_in_and_other_braces_left_alone() {
        let values = BTreeMap::from([("victim".to_owned(), "etcd2".to_owned())]);
        for (text, expected) in [
            ("dead-host {{victim}} --node {{victim}}", "dead-host etcd2 --node etcd2"),
            ("awk '{print $1}' {{.State.Pid}} ${x}", "awk '{print $1}' {{.State.Pid}} ${x}"),
            ("{{victim", "{{victim"),
        ] {
            assert_eq!(filled(text, &values).as_deref(), Ok(expected));
        }
        assert!(filled("{{other}}", &values).unwrap_err().contains("{{other}} is undefined"));
    }
}
