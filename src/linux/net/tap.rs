//! A TAP device that exists as long as this value, and a packet socket that captures the frames sent to it.
//!
//! The TAP's own file is never read, because only a packet socket reports a frame's mark. Every frame starts with a
//! `virtio_net_hdr`, so that an offloaded packet (GSO) is captured and sent again in one piece.

#![expect(
    unsafe_code,
    reason = "the TAP ioctls and two packet socket options have no safe wrappers, and `drop` moves fields"
)]

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::mem::ManuallyDrop;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Error, Result, bail};
use nix::errno::Errno;
use nix::sys::socket::sockopt::{RcvMark, ReceiveTimestampns};
use nix::sys::socket::{ControlMessageOwned, LinkAddr, MsgFlags, SockaddrLike, bind, recvmsg, sendto, setsockopt};
use nix::sys::time::TimeSpec;
use socket2::{Domain, Socket, Type};

use crate::error::Missing;
use crate::linux::netlink::route::RouteSocket;
use crate::linux::netns::NetNs;
use crate::linux::remedy;
use crate::linux::rights::Capability;
use crate::linux::{is_out_of_resources, reason, set_receive_buffer, set_send_buffer, thread};

/// The length of `struct virtio_net_hdr`.
pub const OFFLOAD_HEADER: usize = 10;
/// Holds the largest GSO packet with its headers.
pub const MAX_FRAME: usize = 128 << 10;
/// Bytes per direction. The kernel doubles the value.
const SOCKET_BUFFER: usize = 8 << 20;
const REMOVAL_POLL_INTERVAL: Duration = Duration::from_micros(100);
const TUN_PATH: &str = "/dev/net/tun";

/// A TAP device with its packet socket.
pub struct Tap {
    /// The name that the kernel chose.
    pub name: String,
    /// The interface index.
    pub index: u32,
    socket: ManuallyDrop<Socket>,
    /// The device exists while this file is open.
    device: ManuallyDrop<File>,
    routes: RouteSocket,
}

/// A frame that [`Tap::receive`] has copied into the buffer.
pub struct Captured {
    /// The length, including the offload header.
    pub len: usize,
    /// The packet mark.
    pub mark: u32,
    /// How long the frame has waited in the socket.
    pub age: Duration,
}

impl Tap {
    /// Creates a device named with `prefix` and the lowest free number. Without `offloads`, the kernel segments and
    /// checksums packets before they are captured.
    pub fn open(ns: &NetNs, prefix: &str, offloads: bool) -> Result<Self> {
        let (device, name) = ns.run(|| create(prefix, offloads))??;
        let routes = RouteSocket::open(ns)?;
        let index = routes.prepare_tap(&name)?;
        let socket = ns.run(|| capture(index))??;
        Ok(Self { name, index, socket: ManuallyDrop::new(socket), device: ManuallyDrop::new(device), routes })
    }

    /// Returns `None` if no frame is waiting.
    pub fn receive(&self, buffer: &mut [u8]) -> nix::Result<Option<Captured>> {
        let mut control = nix::cmsg_space!(TimeSpec, u32);
        let mut slices = [IoSliceMut::new(buffer)];
        let message = match recvmsg::<()>(self.socket.as_raw_fd(), &mut slices, Some(&mut control), MsgFlags::empty()) {
            Err(Errno::EAGAIN | Errno::EINTR) => return Ok(None),
            message => message?,
        };
        let mut captured = Captured { len: message.bytes, mark: 0, age: Duration::ZERO };
        for control in message.cmsgs()? {
            match control {
                ControlMessageOwned::ScmTimestampns(time) => {
                    captured.age =
                        SystemTime::now().duration_since(UNIX_EPOCH + Duration::from(time)).unwrap_or_default();
                }
                ControlMessageOwned::SoMark(mark) => captured.mark = mark,
                _ => {}
            }
        }
        Ok(Some(captured))
    }

    /// Sends a frame, which starts with its offload header, on any device of the namespace.
    pub fn send(&self, frame: &[u8], device: u32, ether_type: u16, mark: u32) -> io::Result<()> {
        self.socket.set_mark(mark)?;
        sendto(self.socket.as_raw_fd(), frame, &link_address(device, ether_type)?, MsgFlags::empty())?;
        Ok(())
    }

    /// The frames that did not fit into the socket since the last call.
    pub fn take_overflows(&self) -> u64 {
        let mut stats = libc::tpacket_stats { tp_packets: 0, tp_drops: 0 };
        let fd = self.socket.as_raw_fd();
        let mut len = socket_len::<libc::tpacket_stats>();
        // SAFETY: the kernel writes at most `len` bytes to `stats`.
        unsafe {
            libc::getsockopt(fd, libc::SOL_PACKET, libc::PACKET_STATISTICS, (&raw mut stats).cast(), &raw mut len)
        };
        stats.tp_drops.into()
    }
}

impl Drop for Tap {
    /// Returns once the device is gone. Each `close` then still waits for an RCU grace period, so it runs on its own
    /// thread. If a thread cannot be started, this one closes the file.
    fn drop(&mut self) {
        // SAFETY: the two fields are not used again.
        let (socket, device) = unsafe { (ManuallyDrop::take(&mut self.socket), ManuallyDrop::take(&mut self.device)) };
        drop(thread::start(move || drop(socket)));
        let Ok(closing) = thread::start(move || drop(device)) else { return };
        while !closing.is_finished() && self.routes.may_have_device(self.index) {
            std::thread::sleep(REMOVAL_POLL_INTERVAL);
        }
    }
}

/// The socket, which is readable when a frame is waiting.
impl AsFd for Tap {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// The device belongs to the namespace of the thread that opens the file.
fn create(prefix: &str, offloads: bool) -> Result<(File, String)> {
    let device = File::options().read(true).write(true).open(TUN_PATH).map_err(|error| {
        if error.raw_os_error() == Some(libc::EACCES) {
            return remedy::denied(format!("cannot open {TUN_PATH}: {}", reason(&error)), Capability::DacOverride)
                .into();
        }
        let advice = "load the tun module, or start the container with --device /dev/net/tun";
        missing(error, |reason| format!("cannot open {TUN_PATH}: {reason}; {advice}"))
    })?;
    // SAFETY: all zeroes are a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(format!("{prefix}%d").bytes()) {
        *to = libc::c_char::from_ne_bytes([from]);
    }
    request.ifr_ifru.ifru_flags = libc::c_short::try_from(libc::IFF_TAP | libc::IFF_NO_PI | libc::IFF_VNET_HDR)?;
    // SAFETY: the kernel reads and writes one `ifreq`.
    if unsafe { libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF, &raw mut request) } < 0 {
        let error = io::Error::last_os_error();
        bail!(missing(error, |reason| format!("cannot create a TAP device (needs CAP_NET_ADMIN): {reason}")));
    }
    let features = if offloads { libc::TUN_F_CSUM | libc::TUN_F_TSO4 | libc::TUN_F_TSO6 } else { 0 };
    // SAFETY: the argument is a number.
    Errno::result(unsafe { libc::ioctl(device.as_raw_fd(), libc::TUNSETOFFLOAD, libc::c_ulong::from(features)) })
        .context("cannot set the offloads of a TAP device")?;
    let name = request.ifr_name.iter().map(|byte| byte.to_ne_bytes()[0]).take_while(|byte| *byte != 0);
    Ok((device, name.map(char::from).collect()))
}

fn capture(device: u32) -> Result<Socket> {
    let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), None).map_err(|error| {
        missing(error, |reason| format!("cannot open a packet socket (needs CAP_NET_RAW): {reason}"))
    })?;
    if setsockopt(&socket, RcvMark, &true).is_err() {
        bail!(Missing::new("the kernel lacks SO_RCVMARK (Linux 5.19)"));
    }
    let configure = || {
        enable(&socket, libc::SOL_PACKET, libc::PACKET_VNET_HDR)?;
        setsockopt(&socket, ReceiveTimestampns, &true)?;
        set_receive_buffer(&socket, SOCKET_BUFFER)?;
        set_send_buffer(&socket, SOCKET_BUFFER)?;
        let every_protocol = u16::try_from(libc::ETH_P_ALL).map_err(|_| Errno::EINVAL)?;
        bind(socket.as_raw_fd(), &link_address(device, every_protocol)?)
    };
    configure().context("cannot configure a packet socket")?;
    Ok(socket)
}

/// Running out of file descriptors or memory is an ordinary failure, not a missing feature or privilege.
fn missing(error: io::Error, describe: impl FnOnce(String) -> String) -> Error {
    let text = describe(reason(&error));
    if is_out_of_resources(&error.into()) { Error::msg(text) } else { Missing::new(text).into() }
}

fn enable(socket: &Socket, level: libc::c_int, option: libc::c_int) -> nix::Result<()> {
    let on: libc::c_int = 1;
    let len = socket_len::<libc::c_int>();
    // SAFETY: the kernel reads `len` bytes from `on`.
    Errno::result(unsafe { libc::setsockopt(socket.as_raw_fd(), level, option, (&raw const on).cast(), len) }).map(drop)
}

fn link_address(device: u32, ether_type: u16) -> nix::Result<LinkAddr> {
    let address = libc::sockaddr_ll {
        sll_family: libc::sa_family_t::try_from(libc::AF_PACKET).map_err(|_| Errno::EINVAL)?,
        sll_protocol: ether_type.to_be(),
        sll_ifindex: device.cast_signed(),
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    // SAFETY: the pointer refers to a whole `sockaddr_ll`.
    unsafe { LinkAddr::from_raw((&raw const address).cast(), None) }.ok_or(Errno::EINVAL)
}

fn socket_len<T>() -> libc::socklen_t {
    size_of::<T>().try_into().unwrap_or(0)
}
