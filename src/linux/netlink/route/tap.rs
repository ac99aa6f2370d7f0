//! Configures the TAP device of a delay line. Its qdiscs and filters disappear with it.

use anyhow::{Context, Result, bail};
use nix::errno::Errno;
use rtnetlink::LinkUnspec;
use rtnetlink::packet_core::{DefaultNla, Emitable, Nla};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::{AfSpecInet6, AfSpecUnspec, In6AddrGenMode, LinkAttribute};
use rtnetlink::packet_route::tc::{
    TcActionAttribute, TcActionGeneric, TcActionMirror, TcActionMirrorOption, TcActionOption, TcActionType,
    TcAttribute, TcFilterBpf, TcHandle, TcMessage, TcMirror, TcMirrorActionType, TcOption,
};

use super::RouteSocket;
use crate::error::Missing;

/// The largest MTU of a TAP device.
const MAX_MTU: u32 = 65_521;
const TCA_BPF_ACT: u16 = 1;
const TCA_BPF_OPS_LEN: u16 = 4;
const TCA_BPF_OPS: u16 = 5;
/// A filter's priority (1) and protocol (`ETH_P_ALL`).
const FILTER_INFO: u32 = 1 << 16 | 3u16.to_be() as u32;

impl RouteSocket {
    /// Brings the device up without addresses or a queue. Returns its index.
    pub fn prepare_tap(&self, name: &str) -> Result<u32> {
        let index = self.index(name)?;
        let link = || LinkUnspec::new_with_name(name);
        let no_addresses = AfSpecUnspec::Inet6(vec![AfSpecInet6::AddrGenMode(In6AddrGenMode::None)]);
        // This fails only if the kernel has no IPv6.
        let _ = self.set_link(link().append_attribute(LinkAttribute::AfSpecUnspec(vec![no_addresses])).build());
        self.add_qdisc(index, "noqueue", TcHandle::ROOT, "CONFIG_NET_SCHED")?;
        self.add_qdisc(index, "clsact", TcHandle::CLSACT, "CONFIG_NET_SCH_INGRESS")?;
        let settings = link().mtu(MAX_MTU).txqueuelen(1).arp(false).up();
        self.set_link(settings.build()).with_context(|| format!("cannot bring up {name}"))?;
        Ok(index)
    }

    /// False only if the namespace certainly has no device with this index.
    pub fn may_have_device(&self, index: u32) -> bool {
        self.request(&RouteNetlinkMessage::GetLink(LinkUnspec::new_with_ifindex(index).build()), 0)
            != Err(Errno::ENODEV)
    }

    /// Makes the frames that are sent on `tap` arrive on `device`, if their mark has the given bits in `mask`.
    pub fn redirect_to_ingress(&self, tap: u32, (mask, bits): (u32, u32), device: u32) -> Result<()> {
        let mut generic = TcActionGeneric::default();
        generic.action = TcActionType::Stolen;
        let mirror = TcMirror::new(generic, TcMirrorActionType::IngressRedir, device);
        let attributes = [
            TcActionAttribute::Kind(TcActionMirror::KIND.into()),
            TcActionAttribute::Options(vec![TcActionOption::Mirror(TcActionMirrorOption::Params(mirror))]),
        ];
        let (mut action, mut actions) = (Vec::new(), Vec::new());
        attributes.as_slice().emit(&mut action)?;
        // In a list of actions, an attribute's type is its position, from 1.
        DefaultNla::new(1, action).emit(&mut actions)?;
        let program = mark_filter(mask, bits);
        let options = [
            (TCA_BPF_OPS_LEN, u16::try_from(program.len())?.to_ne_bytes().to_vec()),
            (TCA_BPF_OPS, program.concat()),
            (TCA_BPF_ACT, actions),
        ];
        let options = options.map(|(kind, value)| TcOption::Other(DefaultNla::new(kind, value)));
        let mut filter = tc_message(tap, TcFilterBpf::KIND, TcHandle::new(u16::MAX, TcHandle::MIN_EGRESS));
        filter.header.info = FILTER_INFO;
        filter.attributes.push(TcAttribute::Options(options.into()));
        match self.create(&RouteNetlinkMessage::NewFilter(filter)) {
            // The device has just been removed.
            Err(Errno::ENODEV) => Ok(()),
            added => require(added, "a tc filter", "CONFIG_NET_CLS_BPF and CONFIG_NET_ACT_MIRRED"),
        }
    }

    fn add_qdisc(&self, device: u32, kind: &str, parent: TcHandle, config: &str) -> Result<()> {
        let added = self.create(&RouteNetlinkMessage::NewQdisc(tc_message(device, kind, parent)));
        require(added, &format!("a {kind} qdisc"), config)
    }
}

fn tc_message(device: u32, kind: &str, parent: TcHandle) -> TcMessage {
    let mut message = TcMessage::with_index(device.cast_signed());
    message.header.parent = parent;
    message.attributes.push(TcAttribute::Kind(kind.into()));
    message
}

fn require(added: nix::Result<()>, what: &str, config: &str) -> Result<()> {
    match added {
        Err(Errno::ENOENT | Errno::EOPNOTSUPP) => bail!(Missing::new(format!("cannot add {what}: it needs {config}"))),
        added => added.with_context(|| format!("cannot add {what}")),
    }
}

/// The classic BPF program for `mark & mask == bits`. The `fw` classifier would be simpler, but more kernels lack it.
fn mark_filter(mask: u32, bits: u32) -> [Vec<u8>; 5] {
    const LOAD: u16 = 0x20;
    const AND: u16 = 0x54;
    const SKIP_UNLESS_EQUAL: u16 = 0x15;
    const RETURN: u16 = 0x06;
    let offset = (libc::SKF_AD_OFF + libc::SKF_AD_MARK).cast_unsigned();
    [(LOAD, 0, offset), (AND, 0, mask), (SKIP_UNLESS_EQUAL, 1, bits), (RETURN, 0, u32::MAX), (RETURN, 0, 0)]
        .map(|(code, skipped, value)| [&code.to_ne_bytes()[..], &[0, skipped], &value.to_ne_bytes()].concat())
}
