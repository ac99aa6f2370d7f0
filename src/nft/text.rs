//! Renders rules in nft's syntax.
//!
//! nft cannot load some of this text. Injection is not affected, because it does not use nft.

use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use super::element::Element;
use super::key::{Key, Kind, concat, quoted};
use super::sets::common_bits;
use super::value::{
    Chain, Dynamic, Entry, Family, Hook, Order, Per, Rate, Reject, Ruleset, Set, Stmt, Table, Update, Verdict,
};
use crate::fault::joined;

impl Display for Ruleset {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        // nft 1.0.6 adds a 16-bit byte swap for this one-byte field, which the kernel rejects.
        let mut sets = self.tables.iter().flat_map(|table| &table.sets);
        if sets.any(|set| set.interval && set.key.contains(&Key::L4proto)) {
            writeln!(f, "# On Linux 7.3, nft 1.0.6 cannot load a lookup of `meta l4proto` in a set with ranges.")?;
        }
        for table in &self.tables {
            table.fmt(f)?;
        }
        Ok(())
    }
}

impl Family {
    /// As nft writes it.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl Display for Table {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "table {} {} {{", self.family.name(), self.name)?;
        writeln!(f, "\tcomment \"{}\"", self.comment)?;
        if self.owner {
            writeln!(f, "\tflags owner")?;
        }
        for counter in &self.counters {
            writeln!(f, "\tcounter {counter} {{\n\t}}")?;
        }
        for set in &self.sets {
            set.fmt(f)?;
        }
        for chain in &self.chains {
            chain.fmt(f)?;
        }
        for (field, value) in &self.fields {
            writeln!(f, "\tchain {} {{\n\t\tcomment \"{value}\"\n\t}}", field.chain())?;
        }
        writeln!(f, "}}")
    }
}

impl Display for Set {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "\t{} {} {{", if self.data.is_some() { "map" } else { "set" }, self.name)?;
        if self.is_typeof() {
            let data = self.data.as_ref().map_or_default(|data| format!(" : {data}"));
            writeln!(f, "\t\ttypeof {}{data}", concat(&self.key))?;
        } else {
            let types: Vec<_> = self.key.iter().map(|key| key.kind().name).collect();
            writeln!(f, "\t\ttype {}", concat(&types))?;
        }
        if let Some(size) = self.size() {
            writeln!(f, "\t\tsize {size}")?;
        }
        let flags = [(self.dynamic.is_some(), "dynamic"), (self.interval, "interval"), (self.timeout, "timeout")];
        let flags: Vec<_> = flags.iter().filter(|(set, _)| *set).map(|(_, flag)| *flag).collect();
        if !flags.is_empty() {
            writeln!(f, "\t\tflags {}", flags.join(","))?;
        }
        if let Some(Dynamic { timeout, .. }) = self.dynamic {
            writeln!(f, "\t\ttimeout {}", Time(timeout))?;
        }
        if !self.elements.is_empty() {
            let elements: Vec<_> = self.elements.iter().map(|element| self.element_text(element).to_string()).collect();
            writeln!(f, "\t\telements = {{ {} }}", elements.join(",\n\t\t\t     "))?;
        }
        writeln!(f, "\t}}")
    }
}

impl Set {
    /// One of its elements as nft text.
    pub(super) fn element_text<'a>(&'a self, element: &'a Element) -> impl Display + 'a {
        ElementText { key: &self.key, element }
    }
}

struct ElementText<'a> {
    key: &'a [Key],
    element: &'a Element,
}

impl Display for ElementText<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Element { timeout, comment, .. } = self.element;
        let first = &self.element.first();
        let last = &self.element.last();
        let mut offset = 0;
        for kind in self.key.iter().map(Key::kind) {
            f.write_str(if offset == 0 { "" } else { " . " })?;
            let [first, last] = [first, last].map(|key| &key.as_bytes()[offset..][..kind.size.into()]);
            write_range(f, kind, first, last)?;
            offset += kind.padded() as usize;
        }
        if let Some(timeout) = timeout {
            write!(f, " timeout {}", Time(*timeout))?;
        }
        if let Some(comment) = comment {
            write!(f, " comment {}", quoted(comment))?;
        }
        Ok(())
    }
}

fn write_range(f: &mut Formatter<'_>, kind: Kind, first: &[u8], last: &[u8]) -> fmt::Result {
    kind.write(f, first)?;
    match kind {
        _ if first == last => Ok(()),
        // Ranges of addresses are prefixes.
        Kind::IPV4 | Kind::IPV6 => write!(f, "/{}", common_bits(first, last)),
        _ => {
            f.write_str("-")?;
            kind.write(f, last)
        }
    }
}

impl Display for Chain {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "\tchain {} {{", self.name)?;
        if let Some(hook) = &self.hook {
            writeln!(f, "\t\t{hook}")?;
        }
        for rule in &self.rules {
            writeln!(f, "\t\t{rule}")?;
        }
        writeln!(f, "\t}}")
    }
}

impl Display for Hook {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (kind, hook, priority, devices) = self.parts();
        write!(f, "type {kind} hook {hook}")?;
        if !devices.is_empty() {
            let devices = joined(devices.iter().map(|name| quoted(name)), ", ");
            write!(f, " devices = {{ {devices} }}")?;
        }
        write!(f, " priority {priority}; policy accept;")
    }
}

impl Hook {
    /// Chain type, hook, priority and devices, as nft names them.
    pub fn parts(&self) -> (&'static str, &'static str, i32, &[String]) {
        match self {
            Self::Prerouting(priority) => ("filter", "prerouting", *priority, &[]),
            Self::Input(priority) => ("filter", "input", *priority, &[]),
            Self::Forward(priority) => ("filter", "forward", *priority, &[]),
            Self::Output(priority) => ("filter", "output", *priority, &[]),
            Self::Postrouting(priority) => ("filter", "postrouting", *priority, &[]),
            Self::Reroute(priority) => ("route", "output", *priority, &[]),
            Self::Ingress(priority, devices) => ("filter", "ingress", *priority, devices),
            Self::Egress(priority, devices) => ("filter", "egress", *priority, devices),
        }
    }
}

impl Display for Stmt {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Is(key, order, value) => write_is(f, key, *order, value),
            Self::NoTrack => f.write_str("notrack"),
            Self::Marked(mark) => write!(f, "socket mark {mark:#x}"),
            Self::Opened(group) => write!(f, "socket cgroupv2 level {} {}", group.level, quoted(&group.path)),
            Self::In(keys, set) => write!(f, "{} @{set}", concat(keys)),
            Self::NotIn(keys, set) => write!(f, "{} != @{set}", concat(keys)),
            Self::Count(name) => write!(f, "counter name \"{name}\""),
            Self::Write(key, value) => {
                write!(f, "{key} set ")?;
                key.kind().write(f, value)
            }
            Self::Flip(key, bits) => write!(f, "{key} set {key} ^ {bits:#x}"),
            Self::Copy(to, from) => write!(f, "{to} set {from}"),
            Self::Update(Update { set, key, timeout, over }) => {
                let over = over.map_or_default(|rate| format!(" {rate}"));
                write!(f, "update @{set} {{ {} timeout {}{over} }}", concat(key), Time(*timeout))
            }
            Self::CountPerKey(keys, set) => write!(f, "update @{set} {{ {} counter }}", concat(keys)),
            Self::Add(keys, set) => write!(f, "add @{set} {{ {} }}", concat(keys)),
            Self::Delete(keys, set) => write!(f, "delete @{set} {{ {} }}", concat(keys)),
            Self::Learn(Entry { map, key, data }, life) => {
                write!(f, "update @{map} {{ {} timeout {} : {data} }}", concat(key), Time(*life))
            }
            Self::Forget(Entry { map, key, data }) => write!(f, "delete @{map} {{ {} : {data} }}", concat(key)),
            Self::Recall(Entry { map, key, data }) => write!(f, "{data} set {} map @{map}", concat(key)),
            Self::RedirectToLo => f.write_str("fwd to \"lo\""),
            Self::Forward(device) => write!(f, "fwd to {}", quoted(&device.name)),
            Self::ForThisHost => f.write_str("meta pkttype set host"),
            Self::CopyTo(address) => {
                f.write_str("dup to ")?;
                if address.len() == 4 { Kind::IPV4 } else { Kind::IPV6 }.write(f, address)
            }
            Self::CopyOnward(key) => write!(f, "dup to {key}"),
            Self::Reject(Reject::TcpReset) => f.write_str("reject with tcp reset"),
            Self::Reject(Reject::Icmp(code)) => write!(f, "reject with icmp {}", code.1),
            Self::Reject(Reject::Icmp6(code)) => write!(f, "reject with icmpv6 {}", code.1),
            Self::Do(Verdict::Accept) => f.write_str("accept"),
            Self::Do(Verdict::Return) => f.write_str("return"),
            Self::Do(Verdict::Drop) => f.write_str("drop"),
            Self::Do(Verdict::Goto(chain)) => write!(f, "goto {chain}"),
            Self::Do(Verdict::Jump(chain)) => write!(f, "jump {chain}"),
        }
    }
}

fn write_is(f: &mut Formatter<'_>, key: &Key, order: Order, value: &[u8]) -> fmt::Result {
    let kind = key.kind();
    write!(f, "{key} ")?;
    match order {
        // nft tests a bit of a status without an operator.
        Order::Eq if *key == Key::Confirmed => return f.write_str("! confirmed"),
        Order::Ne if *key == Key::SourceTranslated => return f.write_str("snat"),
        Order::Ne if kind == Kind::CT_STATUS => return f.write_str("dnat"),
        Order::Ne => f.write_str("!= ")?,
        Order::Lt => f.write_str("< ")?,
        Order::Eq if matches!(key, Key::TcpFlags(_) | Key::MarkBits(_) | Key::PriorityBits(_)) => f.write_str("== ")?,
        Order::Eq => {}
        Order::Within => {
            let (first, last) = value.split_at(kind.size.into());
            // Numbers of a range are hexadecimals.
            let kind = if kind == Kind::decimal(kind.size) { Kind::hex(kind.size) } else { kind };
            return write_range(f, kind, first, last);
        }
    }
    kind.write(f, value)
}

impl Display for Rate {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { packets, per, burst } = self;
        let per = match per {
            Per::Second => "second",
            Per::Day => "day",
        };
        write!(f, "limit rate over {packets}/{per} burst {burst} packets")
    }
}

/// A duration as nft reads and prints one.
struct Time(Duration);

impl Display for Time {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let millis = self.0.as_millis();
        let parts = [
            (millis / 86_400_000, "d"),
            (millis / 3_600_000 % 24, "h"),
            (millis / 60_000 % 60, "m"),
            (millis / 1000 % 60, "s"),
            (millis % 1000, "ms"),
        ];
        for (amount, unit) in parts {
            if amount > 0 {
                write!(f, "{amount}{unit}")?;
            }
        }
        Ok(())
    }
}
