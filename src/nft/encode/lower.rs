//! Lowers statements to the expressions of the kernel's virtual machine.
//!
//! The expressions are those that `nft` generates for the same text, so that `nft list` prints the rules as written.

use std::ffi::c_int;
use std::time::Duration;

use nftnl::nftnl_sys as sys;

use super::object::{self, Expr, Object};
use super::parse::OBJECT_COUNTER;
use super::sets::millis;
use crate::nft::key::{Header, Key, Kind, Source};
use crate::nft::{Entry, Family, Order, Rate, Reject, Rule, Stmt, Verdict};

/// The first 16-byte register; verdicts go to register 0.
const REG: u32 = 1;
/// The second 16-byte register.
const SECOND: u32 = 2;
/// `NFT_REG32_00`: the same memory as register 1, counted in steps of four bytes.
const REG32: u32 = 8;

const META_PKTTYPE: u32 = 19;
/// `NFT_SOCKET_MARK`.
const SOCKET_MARK: u32 = 1;
/// `NFT_SOCKET_CGROUPV2` (Linux 5.13).
const SOCKET_CGROUPV2: u32 = 3;
/// `NFT_DYNSET_OP_DELETE` (Linux 5.4), which the libc crate lacks.
const DYNSET_DELETE: c_int = 2;
/// `IPS_DST_NAT` of `linux/netfilter/nf_conntrack_common.h`.
const TRANSLATED: u32 = 0x20;
/// `IPS_SRC_NAT`.
const SOURCE_TRANSLATED: u32 = 0x10;
/// `IPS_CONFIRMED`.
const CONFIRMED: u32 = 0x8;

/// The expressions of `rule` in a table of that family; `lo` is the index of the loopback device.
pub(super) fn lower(rule: &Rule, family: Family, lo: u32) -> object::Rule {
    // A table of one version sees no packets of the other.
    let knows_version = matches!(family, Family::Ip | Family::Ip6);
    let mut lowering = Lowering { family, lo, knows_version, knows_protocol: false, rule: object::Rule::new() };
    for stmt in &rule.0 {
        lowering.stmt(stmt);
    }
    lowering.rule
}

struct Lowering {
    family: Family,
    lo: u32,
    /// Whether the rule has already checked the IP version.
    knows_version: bool,
    /// Whether the rule has already checked the transport protocol.
    knows_protocol: bool,
    rule: object::Rule,
}

impl Lowering {
    fn change_set(&mut self, keys: &[Key], set: &str, operation: c_int) {
        self.load_all(keys, REG);
        dynset(set, operation, None).add_to(&mut self.rule);
    }

    fn stmt(&mut self, stmt: &Stmt) {
        match stmt {
            Stmt::Is(key, order, value) => self.is(key, *order, value),
            Stmt::NoTrack => Expr::new(c"notrack").add_to(&mut self.rule),
            Stmt::Opened(group) => {
                Expr::new(c"socket")
                    .u32(sys::NFTNL_EXPR_SOCKET_KEY, SOCKET_CGROUPV2)
                    .u32(sys::NFTNL_EXPR_SOCKET_DREG, REG)
                    .u32(sys::NFTNL_EXPR_SOCKET_LEVEL, group.level)
                    .add_to(&mut self.rule);
                self.compare(libc::NFT_CMP_EQ, &group.id.to_ne_bytes());
            }
            Stmt::Marked(mark) => {
                Expr::new(c"socket")
                    .u32(sys::NFTNL_EXPR_SOCKET_KEY, SOCKET_MARK)
                    .u32(sys::NFTNL_EXPR_SOCKET_DREG, REG)
                    .add_to(&mut self.rule);
                self.compare(libc::NFT_CMP_EQ, &mark.to_ne_bytes());
            }
            Stmt::In(keys, set) => self.lookup(keys, set, 0),
            Stmt::NotIn(keys, set) => self.lookup(keys, set, 1),
            Stmt::Count(counter) => Expr::new(c"objref")
                .int(sys::NFTNL_EXPR_OBJREF_IMM_TYPE, OBJECT_COUNTER)
                .str(sys::NFTNL_EXPR_OBJREF_IMM_NAME, counter)
                .add_to(&mut self.rule),
            Stmt::Write(key, value) => {
                self.check_headers(key);
                if let (Key::Dscp, [dscp]) = (key, value.as_slice()) {
                    // The version, the header length and the ECN bits stay.
                    self.load(key, REG);
                    self.mask(REG, &[0xff, 0x03], &[0, dscp << 2]);
                } else {
                    self.load_value(value);
                }
                self.store(key);
            }
            Stmt::Flip(key, bits) => {
                self.load(key, REG);
                self.mask(REG, &[0xff], &[*bits]);
                self.store(key);
            }
            Stmt::Copy(to, from) => {
                self.load(from, REG);
                self.store(to);
            }
            Stmt::Update(update) => {
                self.load_all(&update.key, REG);
                let mut expr = dynset(update.set, libc::NFT_DYNSET_OP_UPDATE, Some(update.timeout));
                if let Some(rate) = update.over {
                    expr = expr.nested(sys::NFTNL_EXPR_DYNSET_EXPR, limit(rate));
                }
                expr.add_to(&mut self.rule);
            }
            Stmt::CountPerKey(keys, set) => {
                self.load_all(keys, REG);
                let update = dynset(set, libc::NFT_DYNSET_OP_UPDATE, None);
                update.nested(sys::NFTNL_EXPR_DYNSET_EXPR, Expr::new(c"counter")).add_to(&mut self.rule);
            }
            Stmt::Add(keys, set) => self.change_set(keys, set, libc::NFT_DYNSET_OP_ADD),
            Stmt::Delete(keys, set) => self.change_set(keys, set, DYNSET_DELETE),
            Stmt::Learn(entry, life) => self.entry(entry, libc::NFT_DYNSET_OP_UPDATE, Some(*life)),
            Stmt::Forget(entry) => self.entry(entry, DYNSET_DELETE, None),
            Stmt::Recall(Entry { map, key, data }) => {
                self.check_headers(data);
                self.load_all(key, REG);
                Expr::new(c"lookup")
                    .u32(sys::NFTNL_EXPR_LOOKUP_SREG, REG)
                    .u32(sys::NFTNL_EXPR_LOOKUP_DREG, REG)
                    .str(sys::NFTNL_EXPR_LOOKUP_SET, map)
                    .add_to(&mut self.rule);
                self.store(data);
            }
            Stmt::RedirectToLo => self.forward(self.lo),
            Stmt::Forward(device) => self.forward(device.index),
            Stmt::ForThisHost => {
                // PACKET_HOST is 0.
                self.load_value(&[0]);
                self.set_meta(META_PKTTYPE);
            }
            Stmt::CopyTo(address) => {
                self.load_value(address);
                Expr::new(c"dup").u32(sys::NFTNL_EXPR_DUP_SREG_ADDR, REG).add_to(&mut self.rule);
            }
            Stmt::CopyOnward(key) => {
                self.load(key, REG);
                Expr::new(c"dup").u32(sys::NFTNL_EXPR_DUP_SREG_ADDR, REG).add_to(&mut self.rule);
            }
            Stmt::Reject(Reject::TcpReset) => self.reject(libc::NFT_REJECT_TCP_RST, 0),
            // The kernel takes the ICMP or ICMPv6 meaning of a code from the packet that it answers.
            Stmt::Reject(Reject::Icmp(code) | Reject::Icmp6(code)) => {
                self.reject(libc::NFT_REJECT_ICMP_UNREACH, code.0);
            }
            Stmt::Do(Verdict::Accept) => verdict(libc::NF_ACCEPT).add_to(&mut self.rule),
            Stmt::Do(Verdict::Drop) => verdict(libc::NF_DROP).add_to(&mut self.rule),
            Stmt::Do(Verdict::Return) => verdict(libc::NFT_RETURN).add_to(&mut self.rule),
            Stmt::Do(Verdict::Jump(chain)) => {
                verdict(libc::NFT_JUMP).str(sys::NFTNL_EXPR_IMM_CHAIN, chain).add_to(&mut self.rule);
            }
            Stmt::Do(Verdict::Goto(chain)) => {
                verdict(libc::NFT_GOTO).str(sys::NFTNL_EXPR_IMM_CHAIN, chain).add_to(&mut self.rule);
            }
        }
    }

    fn is(&mut self, key: &Key, order: Order, value: &[u8]) {
        self.load(key, REG);
        if matches!(key, Key::Random(_) | Key::Hash(..)) {
            // One number of four bytes.
            Expr::new(c"byteorder")
                .u32(sys::NFTNL_EXPR_BYTEORDER_SREG, REG)
                .u32(sys::NFTNL_EXPR_BYTEORDER_DREG, REG)
                .int(sys::NFTNL_EXPR_BYTEORDER_OP, libc::NFT_BYTEORDER_HTON)
                .u32(sys::NFTNL_EXPR_BYTEORDER_LEN, 4)
                .u32(sys::NFTNL_EXPR_BYTEORDER_SIZE, 4)
                .add_to(&mut self.rule);
        }
        match order {
            Order::Eq => self.compare(libc::NFT_CMP_EQ, value),
            Order::Ne => self.compare(libc::NFT_CMP_NEQ, value),
            Order::Lt => self.compare(libc::NFT_CMP_LT, value),
            Order::Within => {
                let (first, last) = value.split_at(key.kind().size.into());
                self.compare(libc::NFT_CMP_GTE, first);
                self.compare(libc::NFT_CMP_LTE, last);
            }
        }
        self.knows_version |= matches!(key, Key::Protocol | Key::Nfproto);
        self.knows_protocol |= *key == Key::L4proto;
    }

    fn compare(&mut self, operator: c_int, value: &[u8]) {
        Expr::new(c"cmp")
            .u32(sys::NFTNL_EXPR_CMP_SREG, REG)
            .int(sys::NFTNL_EXPR_CMP_OP, operator)
            .data(sys::NFTNL_EXPR_CMP_DATA, value)
            .add_to(&mut self.rule);
    }

    fn lookup(&mut self, keys: &[Key], set: &str, flags: u32) {
        self.load_all(keys, REG);
        Expr::new(c"lookup")
            .u32(sys::NFTNL_EXPR_LOOKUP_SREG, REG)
            .str(sys::NFTNL_EXPR_LOOKUP_SET, set)
            .u32(sys::NFTNL_EXPR_LOOKUP_FLAGS, flags)
            .add_to(&mut self.rule);
    }

    /// Applies a dynset operation to a map entry, with the key and value from the packet.
    fn entry(&mut self, entry: &Entry, operation: c_int, life: Option<Duration>) {
        self.check_headers(&entry.data);
        self.load_all(&entry.key, REG);
        self.load(&entry.data, SECOND);
        dynset(entry.map, operation, life).u32(sys::NFTNL_EXPR_DYNSET_SREG_DATA, SECOND).add_to(&mut self.rule);
    }

    /// Loads keys into consecutive registers, in the layout of a concatenation. Returns their total length.
    fn load_all(&mut self, keys: &[Key], first: u32) -> u32 {
        let mut len = 0;
        for key in keys {
            self.load(key, if len == 0 { first } else { REG32 + (first - REG) * 4 + len / 4 });
            len += key.kind().padded();
        }
        len
    }

    fn load(&mut self, key: &Key, reg: u32) {
        self.check_headers(key);
        let expr = match key.source() {
            Source::Packet(header, offset) => payload(header, offset, key).u32(sys::NFTNL_EXPR_PAYLOAD_DREG, reg),
            Source::Meta(meta) => meta_expr(meta).u32(sys::NFTNL_EXPR_META_DREG, reg),
            Source::Ct(ct) => ct_expr(ct, reg),
            Source::CtOriginal(ct) => ct_expr(ct, reg).data(sys::NFTNL_EXPR_CT_DIR, &[0]),
            Source::CtReply(ct) => ct_expr(ct, reg).data(sys::NFTNL_EXPR_CT_DIR, &[1]),
            Source::Route(rt) => Expr::new(c"rt").u32(sys::NFTNL_EXPR_RT_KEY, rt).u32(sys::NFTNL_EXPR_RT_DREG, reg),
            // NFT_FIB_RESULT_ADDRTYPE of NFTA_FIB_F_DADDR.
            Source::AddressType => Expr::new(c"fib")
                .u32(sys::NFTNL_EXPR_FIB_DREG, reg)
                .u32(sys::NFTNL_EXPR_FIB_RESULT, 3)
                .u32(sys::NFTNL_EXPR_FIB_FLAGS, 2),
            Source::Random(modulus) => Expr::new(c"numgen")
                .u32(sys::NFTNL_EXPR_NG_DREG, reg)
                .u32(sys::NFTNL_EXPR_NG_MODULUS, modulus)
                .int(sys::NFTNL_EXPR_NG_TYPE, libc::NFT_NG_RANDOM)
                .u32(sys::NFTNL_EXPR_NG_OFFSET, 0),
            // NFT_HASH_JENKINS is 0. The keys follow register 1, which receives the result.
            Source::Hash(keys, modulus, seed) => Expr::new(c"hash")
                .u32(sys::NFTNL_EXPR_HASH_LEN, self.load_all(keys, SECOND))
                .u32(sys::NFTNL_EXPR_HASH_SREG, SECOND)
                .u32(sys::NFTNL_EXPR_HASH_DREG, reg)
                .u32(sys::NFTNL_EXPR_HASH_MODULUS, modulus)
                .u32(sys::NFTNL_EXPR_HASH_SEED, seed)
                .u32(sys::NFTNL_EXPR_HASH_OFFSET, 0)
                .u32(sys::NFTNL_EXPR_HASH_TYPE, 0),
        };
        expr.add_to(&mut self.rule);
        match key {
            Key::TcpFlags(mask) => self.mask(reg, &[*mask], &[0]),
            Key::MarkBits(mask) | Key::PriorityBits(mask) => self.mask(reg, &mask.to_ne_bytes(), &[0; 4]),
            Key::SourceTranslated => self.mask(reg, &SOURCE_TRANSLATED.to_ne_bytes(), &[0; 4]),
            Key::Confirmed => self.mask(reg, &CONFIRMED.to_ne_bytes(), &[0; 4]),
            Key::Translated => self.mask(reg, &TRANSLATED.to_ne_bytes(), &[0; 4]),
            _ => {}
        }
    }

    fn load_value(&mut self, value: &[u8]) {
        Expr::new(c"immediate")
            .u32(sys::NFTNL_EXPR_IMM_DREG, REG)
            .data(sys::NFTNL_EXPR_IMM_DATA, value)
            .add_to(&mut self.rule);
    }

    /// Keeps the bits of the mask, and inverts those of `xor`.
    fn mask(&mut self, reg: u32, mask: &[u8], xor: &[u8]) {
        Expr::new(c"bitwise")
            .u32(sys::NFTNL_EXPR_BITWISE_SREG, reg)
            .u32(sys::NFTNL_EXPR_BITWISE_DREG, reg)
            .u32(sys::NFTNL_EXPR_BITWISE_LEN, u32::try_from(mask.len()).unwrap_or(0))
            .data(sys::NFTNL_EXPR_BITWISE_MASK, mask)
            .data(sys::NFTNL_EXPR_BITWISE_XOR, xor)
            .add_to(&mut self.rule);
    }

    /// Checks that the packet has the headers that the key is in, unless the rule has checked that already.
    fn check_headers(&mut self, key: &Key) {
        let Source::Packet(header, _) = key.source() else { return };
        if let Some(ip) = header.version.filter(|_| !self.knows_version) {
            match self.family {
                Family::Inet => self.is(&Key::Nfproto, Order::Eq, &[ip.nfproto()]),
                _ => self.is(&Key::Protocol, Order::Eq, &ip.ether_type()),
            }
        }
        if let Some(protocol) = header.protocol.filter(|_| !self.knows_protocol) {
            self.is(&Key::L4proto, Order::Eq, &[protocol]);
        }
    }

    /// Writes the loaded value into the packet or its mark.
    fn store(&mut self, key: &Key) {
        let (header, offset) = match key.source() {
            Source::Packet(header, offset) => (header, offset),
            Source::Meta(meta) => return self.set_meta(meta),
            _ => unreachable!("rules write only to packets and their metadata"),
        };
        // NFT_PAYLOAD_L4CSUM_PSEUDOHDR: the transport checksum covers the addresses.
        let is_address = matches!(key.kind(), Kind::IPV4 | Kind::IPV6);
        payload(header, offset, key)
            .u32(sys::NFTNL_EXPR_PAYLOAD_SREG, REG)
            // NFT_PAYLOAD_CSUM_INET is 1.
            .u32(sys::NFTNL_EXPR_PAYLOAD_CSUM_TYPE, header.checksum.is_some().into())
            .u32(sys::NFTNL_EXPR_PAYLOAD_CSUM_OFFSET, header.checksum.unwrap_or(0))
            .u32(sys::NFTNL_EXPR_PAYLOAD_FLAGS, is_address.into())
            .add_to(&mut self.rule);
    }

    fn forward(&mut self, device: u32) {
        self.load_value(&device.to_ne_bytes());
        Expr::new(c"fwd").u32(sys::NFTNL_EXPR_FWD_SREG_DEV, REG).add_to(&mut self.rule);
    }

    fn set_meta(&mut self, key: u32) {
        meta_expr(key).u32(sys::NFTNL_EXPR_META_SREG, REG).add_to(&mut self.rule);
    }

    fn reject(&mut self, kind: c_int, code: u8) {
        Expr::new(c"reject")
            .int(sys::NFTNL_EXPR_REJECT_TYPE, kind)
            .data(sys::NFTNL_EXPR_REJECT_CODE, &[code])
            .add_to(&mut self.rule);
    }
}

fn payload(header: Header, offset: u32, key: &Key) -> Expr {
    Expr::new(c"payload")
        .u32(sys::NFTNL_EXPR_PAYLOAD_BASE, header.base as u32)
        .u32(sys::NFTNL_EXPR_PAYLOAD_OFFSET, offset)
        .u32(sys::NFTNL_EXPR_PAYLOAD_LEN, key.kind().size.into())
}

fn ct_expr(key: u32, reg: u32) -> Expr {
    Expr::new(c"ct").u32(sys::NFTNL_EXPR_CT_KEY, key).u32(sys::NFTNL_EXPR_CT_DREG, reg)
}

fn meta_expr(key: u32) -> Expr {
    Expr::new(c"meta").u32(sys::NFTNL_EXPR_META_KEY, key)
}

fn verdict(verdict: c_int) -> Expr {
    Expr::new(c"immediate").u32(sys::NFTNL_EXPR_IMM_DREG, 0).int(sys::NFTNL_EXPR_IMM_VERDICT, verdict)
}

/// Builds an operation on the element whose key is loaded. `life` is the timeout of an added element.
fn dynset(set: &str, operation: c_int, life: Option<Duration>) -> Expr {
    let expr = Expr::new(c"dynset")
        .u32(sys::NFTNL_EXPR_DYNSET_SREG_KEY, REG)
        .int(sys::NFTNL_EXPR_DYNSET_OP, operation)
        .str(sys::NFTNL_EXPR_DYNSET_SET_NAME, set);
    life.iter().fold(expr, |expr, life| expr.data(sys::NFTNL_EXPR_DYNSET_TIMEOUT, &millis(*life).to_ne_bytes()))
}

/// A limit in packets (type 0) per second or day, inverted (`NFT_LIMIT_F_INV`).
fn limit(rate: Rate) -> Expr {
    Expr::new(c"limit")
        .data(sys::NFTNL_EXPR_LIMIT_RATE, &rate.packets.to_ne_bytes())
        .data(sys::NFTNL_EXPR_LIMIT_UNIT, &(rate.per as u64).to_ne_bytes())
        .u32(sys::NFTNL_EXPR_LIMIT_BURST, rate.burst)
        .u32(sys::NFTNL_EXPR_LIMIT_TYPE, 0)
        .u32(sys::NFTNL_EXPR_LIMIT_FLAGS, 1)
}
