//! Substitutes variables: `{{NAME}}` or `{{ NAME }}` in any text of a step.

use std::collections::BTreeMap;

use super::{Action, Inject, Probe, ReadyCheck, Run, Step, Test};

/// Maximum size of the texts of one step after substitution.
const MAX_STEP_BYTES: usize = 4 << 20;

/// The words that are a complete action in a Go template, as used by docker and kubectl.
const GO_TEMPLATE_WORDS: [&str; 9] = ["end", "else", "break", "continue", "print", "println", "nil", "true", "false"];

/// Substitutes the variables in every text of a step. Fails for an undefined `{{NAME}}`.
///
/// Returns the undefined names in the forms that other template languages use, `{{ NAME }}` and `{{{NAME}}}`. Those are
/// left in the text.
pub(super) fn fill(step: &mut Step, values: &BTreeMap<String, String>) -> Result<Vec<String>, String> {
    let mut substitution = Substitution { values, bytes_left: MAX_STEP_BYTES, undefined: Vec::new() };
    for text in texts(step) {
        *text = substitution.apply(text)?;
    }
    Ok(substitution.undefined)
}

/// The memory that the texts of a step occupy, in bytes.
pub(in crate::scenario) fn size(step: &mut Step) -> usize {
    let variable = if let Action::Pick(pick) = &step.action { pick.name.len() } else { 0 };
    variable + texts(step).iter().map(|text| size_of::<String>() + text.len()).sum::<usize>()
}

pub(super) fn undefined(name: &str) -> String {
    format!(
        "{{{{{name}}}}} is undefined; define it in an earlier pick step, or put literal braces in an [env] variable"
    )
}

struct Substitution<'a> {
    values: &'a BTreeMap<String, String>,
    bytes_left: usize,
    undefined: Vec<String>,
}

impl Substitution<'_> {
    fn apply(&mut self, text: &str) -> Result<String, String> {
        let mut result = String::new();
        let mut copied = 0;
        let values = self.values;
        for (start, _) in text.match_indices('{') {
            let Some((name, length)) = placeholder(&text[start..]) else { continue };
            if let Some(value) = values.get(name) {
                self.append(&mut result, &text[copied..start])?;
                self.append(&mut result, value)?;
                copied = start + length;
            } else if !GO_TEMPLATE_WORDS.contains(&name) && name.parse::<i64>().is_err() {
                if length == name.len() + "{{}}".len() && !text[..start].ends_with('{') {
                    return Err(undefined(name));
                }
                self.undefined.push(name.to_owned());
            }
        }
        self.append(&mut result, &text[copied..])?;
        Ok(result)
    }

    fn append(&mut self, result: &mut String, text: &str) -> Result<(), String> {
        let too_large = || format!("the step is larger than {} MiB after substituting variables", MAX_STEP_BYTES >> 20);
        self.bytes_left = self.bytes_left.checked_sub(text.len()).ok_or_else(too_large)?;
        result.push_str(text);
        Ok(())
    }
}

/// The name and the length of the placeholder at the start of `text`. Braces around anything else, such as
/// `{{.State.Pid}}` or `{{json .}}`, are not a placeholder.
fn placeholder(text: &str) -> Option<(&str, usize)> {
    let inside = text.strip_prefix("{{")?.trim_start();
    let (name, rest) = inside.split_at(inside.find(|c| !is_name_char(c))?);
    let rest = rest.trim_start().strip_prefix("}}")?;
    is_name(name).then_some((name, text.len() - rest.len()))
}

/// Whether `name` is a valid variable name, which consists of letters, digits, dashes and underscores.
pub(super) fn is_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(is_name_char)
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '-' || c == '_'
}

fn texts(step: &mut Step) -> Vec<&mut String> {
    let mut texts: Vec<_> = match &mut step.action {
        Action::Inject(Inject::Arguments(words)) | Action::Probe(Probe { arguments: words, .. }) => vec![words],
        Action::Heal(names) | Action::Do(_, names) => names.0.iter_mut().collect(),
        Action::Restart(restart) => {
            let command = if let ReadyCheck::Command(command) = &mut restart.ready { Some(command) } else { None };
            restart.nodes.0.iter_mut().chain(command).collect()
        }
        // A storm's command comes from the command line, so it has no variables.
        Action::Run(run) if run.is_shown => Vec::new(),
        Action::Run(run) => run_texts(run),
        Action::Wait(condition) | Action::Expect(condition) => match &mut condition.test {
            Test::Probe(Probe { arguments: text, .. }) | Test::Hits { fault: text, .. } => vec![text],
            Test::Recovered(_) | Test::Running(_) => Vec::new(),
            Test::Command(run) => run_texts(run),
            Test::Cluster(test) => {
                test.claims.iter_mut().flat_map(|(_, names)| &mut names.0).chain(&mut test.from).collect()
            }
        },
        Action::Pick(pick) => {
            pick.of.0.iter_mut().chain(&mut pick.command).chain(&mut pick.node).chain(&mut pick.used_by).collect()
        }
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

    fn filled(text: &str) -> Result<String, String> {
        let values = &BTreeMap::from([("victim".to_owned(), "etcd2".to_owned())]);
        Substitution { values, bytes_left: MAX_STEP_BYTES, undefined: Vec::new() }.apply(text)
    }

    #[test]
    fn variables_are_substituted_with_or_without_spaces() {
        for (text, expected) in [
            ("dead-host {{victim}} --node {{victim}}", "dead-host etcd2 --node etcd2"),
            ("{{ victim }} {{victim }} {{\tvictim}}", "etcd2 etcd2 etcd2"),
            ("echo {{{victim}},x}", "echo {etcd2,x}"),
            ("{{range .X}}{{victim}}{{end}}", "{{range .X}}etcd2{{end}}"),
        ] {
            assert_eq!(filled(text).as_deref(), Ok(expected));
        }
        assert!(filled("{{other}}").unwrap_err().contains("{{other}} is undefined"));
    }

    #[test]
    fn go_templates_and_other_braces_are_unchanged() {
        for text in [
            "awk '{print $1}' {{.State.Pid}} ${x} {{victim",
            "{{range .X}}{{if .Y}}{{json .}}{{else}}{{continue}}{{end}}{{println}}{{ end }}",
            "{{- range $k, $v := .M -}}{{$k}}{{\"\\n\"}}{{1}}{{ else }}{{- end -}}{{/* x */}}{{}}",
        ] {
            assert_eq!(filled(text).as_deref(), Ok(text));
        }
    }
}
