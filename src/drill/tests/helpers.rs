//! Whether a member was contacted by the service, or by a helper in its start script. The service works from 2 s on.

use super::case::{OTHER, PEER, ms};
use crate::drill::evidence::{Activity, ContactedBy};
use crate::fault::{Contact, Proto};
use crate::id::{Inode, ProcessId};
use crate::inject::{Exchange, Flow, PeerConnection, Sample};
use crate::linux::netlink::sockets::TcpState::{Established, SynSent};
use crate::linux::netlink::sockets::{Socket, TcpState};

const SERVICE: (ProcessId, &str) = (ProcessId(9), "etcdctl");

fn sample((pid, name): (ProcessId, &str), connections: &[(u16, &str, TcpState)]) -> Sample {
    let mut sample = Sample::default();
    for &(port, member, state) in connections {
        let endpoint = member.parse().unwrap();
        let tcp = Socket { state, ..Socket::idle((([10, 0, 0, 9], port).into(), endpoint), Inode(port.into())) };
        sample.connections.push(PeerConnection { process: Some((pid, name.into())), tcp });
        let contact = Contact { endpoint, proto: Proto::Tcp };
        sample.exchanges.push(Exchange { contact, is_peer: true, flow: Flow::Sent });
    }
    sample
}

#[test]
fn a_helper_is_not_the_service_even_if_it_is_the_same_program() {
    let same_program = (ProcessId(8), "etcdctl");
    let unanswered = (1, PEER, SynSent);
    for (process, connections, expected) in [
        (SERVICE, &[(1, PEER, Established)][..], ContactedBy::Service),
        (same_program, &[(1, PEER, Established)], ContactedBy::HelperOrNone),
        (same_program, &[unanswered, (2, OTHER, Established)], ContactedBy::HelperOrNone),
        ((ProcessId(8), "curl"), &[unanswered], ContactedBy::HelperOrNone),
        // A script that tries one member after another looks like this.
        (same_program, &[unanswered], ContactedBy::Unknown),
    ] {
        let mut sockets = Activity::default();
        sockets.add(ms(1000), sample(process, connections));
        sockets.add(ms(3000), sample(SERVICE, &[(3, OTHER, Established)]));
        assert_eq!(sockets.contacted_by(&[PEER.parse().unwrap()].into(), ms(2000)), expected, "{connections:?}");
    }
}

#[test]
fn a_member_that_the_service_polls_comes_before_one_that_only_a_helper_may_have_contacted() {
    let mut sockets = Activity::default();
    sockets.add(ms(1000), sample((ProcessId(8), "etcdctl"), &[(1, PEER, Established)]));
    sockets.add(ms(2000), Sample::default());
    sockets.add(ms(3000), Sample { connections: Vec::new(), ..sample(SERVICE, &[(2, OTHER, Established)]) });

    let contacted_by = |member: &str| sockets.contacted_by(&[member.parse().unwrap()].into(), ms(2000));
    assert!(contacted_by(OTHER) < contacted_by(PEER));
}
