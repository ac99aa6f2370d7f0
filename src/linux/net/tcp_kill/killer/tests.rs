use super::*;
use crate::linux::net::tcp_kill::segment;
use crate::linux::net::tcp_kill::segment::{IpFields, Timestamps};

fn killer(how: How) -> ConnectionKiller {
    let peer = "10.0.0.1:2379".parse().unwrap();
    let client = "10.0.0.2:40000".parse().unwrap();
    ConnectionKiller::new(Ending { peer, client, how, translated: None, is_outgoing: false }, Some(63), Instant::now())
}

/// One whose peer does not reply.
fn with_silent_peer(how: How) -> ConnectionKiller {
    let mut killer = killer(how);
    for _ in 0..MAX_PEER_PROBES {
        fire_timer(&mut killer);
    }
    killer
}

fn from_client(killer: &ConnectionKiller, seq: u32, ack: u32) -> Segment {
    let Ending { peer, client, .. } = killer.ending;
    let timestamps = Some(Timestamps { value: 5, echo: 6 });
    let ip_fields = IpFields { id: 1, flow_label: 0 };
    Segment {
        from: client,
        to: peer,
        seq,
        ack,
        is_reset: false,
        is_plain_ack: true,
        is_empty: true,
        window: 9,
        ip_fields,
        timestamps,
    }
}

fn from_peer(killer: &ConnectionKiller, seq: u32, ack: u32) -> Segment {
    let Ending { peer, client, .. } = killer.ending;
    Segment { from: peer, to: client, ..from_client(killer, seq, ack) }
}

fn read(packets: &[Packet]) -> Vec<Segment> {
    packets.iter().map(|packet| segment::parse(&packet.bytes).unwrap()).collect()
}

fn fire_timer(killer: &mut ConnectionKiller) -> Vec<Segment> {
    read(&killer.on_timer(Instant::now()).unwrap())
}

fn capture(killer: &mut ConnectionKiller, segment: &Segment) -> Vec<Segment> {
    read(&killer.on_segment(segment, Instant::now()).unwrap())
}

#[test]
fn the_peer_reveals_the_numbers_and_the_client_receives_only_the_fin() {
    let mut killer = killer(How::Fin);
    let probe = fire_timer(&mut killer);
    assert_eq!((probe.len(), probe[0].to), (1, killer.ending.peer));
    assert!(capture(&mut killer, &probe[0]).is_empty(), "captured on its way out");
    let data = Segment { is_empty: false, ..from_peer(&killer, 190, 100) };
    assert!(capture(&mut killer, &data).is_empty(), "data may have been sent before");
    let answer = from_peer(&killer, 200, 100);
    let [fin] = capture(&mut killer, &answer)[..] else { panic!() };
    assert_eq!((fin.to, fin.seq, fin.ack, fin.window), (killer.ending.client, 200, 100, 9));
    assert_eq!((fin.timestamps, fin.ip_fields.id, fin.is_empty), (answer.timestamps, 2, false));
    let acknowledgment = from_client(&killer, 100, 201);
    assert!(capture(&mut killer, &acknowledgment).is_empty(), "other clients come first");
    assert!(killer.due().unwrap() <= Instant::now());
    let [reset] = fire_timer(&mut killer)[..] else { panic!() };
    assert_eq!((reset.to, reset.is_reset, reset.seq), (killer.ending.peer, true, 100), "the peer is reset too");
    assert_eq!(killer.outcome(), CloseResult::Ended);
}

#[test]
fn an_outgoing_connection_awaits_the_ack_of_its_fin_and_refuses_data_meanwhile() {
    for is_empty in [true, false] {
        let mut killer = killer(How::Fin);
        killer.ending.is_outgoing = true;
        let started = Instant::now();
        fire_timer(&mut killer);
        let answer = from_peer(&killer, 200, 100);
        capture(&mut killer, &answer);
        assert!(killer.due().unwrap() >= started + Duration::from_millis(200));

        let acknowledgment = Segment { is_empty, ..from_client(&killer, 100, 201) };
        let sent: Vec<_> = capture(&mut killer, &acknowledgment).iter().map(|s| (s.to, s.is_reset, s.seq)).collect();
        assert_eq!(sent, if is_empty { vec![] } else { vec![(killer.ending.client, true, 201)] });
        assert!(killer.due().unwrap() <= Instant::now());
        assert_eq!(fire_timer(&mut killer)[0].to, killer.ending.peer);
    }
}

#[test]
fn a_client_that_is_missing_data_is_closed_at_the_number_it_expects() {
    let mut killer = killer(How::Fin);
    fire_timer(&mut killer);
    let answer = from_peer(&killer, 200, 100);
    capture(&mut killer, &answer);
    let behind = from_client(&killer, 100, 150);
    assert!(capture(&mut killer, &behind).is_empty(), "it may have been on its way");
    let [fin] = fire_timer(&mut killer)[..] else { panic!() };
    assert_eq!((fin.seq, fin.ack, fin.window, fin.timestamps), (150, 100, 9, answer.timestamps));
}

#[test]
fn a_close_that_the_client_does_not_reject_has_succeeded() {
    for how in [How::Fin, How::Reset] {
        let mut killer = killer(how);
        fire_timer(&mut killer);
        let answer = from_peer(&killer, 200, 100);
        assert_eq!(capture(&mut killer, &answer)[0].is_reset, how == How::Reset);
        assert_eq!(fire_timer(&mut killer)[0].to, killer.ending.peer);
        assert_eq!(killer.outcome(), CloseResult::Ended);
    }
}

#[test]
fn a_peer_without_the_connection_leads_to_the_client() {
    let mut refused = killer(How::Fin);
    fire_timer(&mut refused);
    let reset = Segment { is_reset: true, is_plain_ack: false, ..from_peer(&refused, 0, 0) };
    assert_eq!(capture(&mut refused, &reset)[0].to, refused.ending.client);
}

#[test]
fn a_probe_gives_the_numbers_and_the_next_one_shows_that_the_fin_was_taken() {
    let mut killer = with_silent_peer(How::Fin);
    assert_eq!(fire_timer(&mut killer)[0].to, killer.ending.client);
    let segment = from_client(&killer, 100, 200);
    let [fin, probe] = capture(&mut killer, &segment)[..] else { panic!() };
    assert_eq!((fin.seq, fin.ack, fin.timestamps), (200, 100, Some(Timestamps { value: 6, echo: 5 })));
    assert!(!probe.is_empty);
    assert!(capture(&mut killer, &segment).is_empty(), "a second copy of the same answer");
    let segment = from_client(&killer, 100, 201);
    assert_eq!(capture(&mut killer, &segment), []);
    assert_eq!(killer.outcome(), CloseResult::EndedByChallenge);
}

#[test]
fn numbers_that_moved_on_are_followed() {
    let mut killer = with_silent_peer(How::Reset);
    fire_timer(&mut killer);
    let segment = from_client(&killer, 100, 200);
    assert_ne!(capture(&mut killer, &segment), []);
    let segment = from_client(&killer, 100, 300);
    assert_eq!(capture(&mut killer, &segment)[0].seq, 300);
}

#[test]
fn a_reset_from_the_client_is_success_only_after_a_close() {
    for (is_ended, outcome) in [(false, CloseResult::AlreadyGone), (true, CloseResult::EndedByChallenge)] {
        let mut killer = with_silent_peer(How::Reset);
        fire_timer(&mut killer);
        let segment = from_client(&killer, 100, 200);
        assert_eq!(is_ended, is_ended && !capture(&mut killer, &segment).is_empty());
        capture(&mut killer, &Segment { is_reset: true, is_plain_ack: false, ..segment });
        assert_eq!(killer.outcome(), outcome);
    }
}

#[test]
fn a_fin_that_is_lost_is_sent_again_and_one_that_is_ignored_was_not_the_first() {
    let mut killer = with_silent_peer(How::Fin);
    fire_timer(&mut killer);
    let segment = from_client(&killer, 100, 200);
    for _ in 0..MAX_FINS {
        assert_eq!(capture(&mut killer, &segment).len(), 2);
        assert_eq!(capture(&mut killer, &segment), []);
        fire_timer(&mut killer);
    }
    assert_eq!(capture(&mut killer, &segment), []);
    assert_eq!(killer.outcome(), CloseResult::AlreadyGone);
}

#[test]
fn whatever_the_real_numbers_are_one_probe_looks_old_in_both() {
    let mut killer = with_silent_peer(How::Fin);
    assert_eq!(fire_timer(&mut killer).len(), 1);
    let all = fire_timer(&mut killer);
    for (seq, ack) in [(0, 0), (1 << 31, 5), (7, 3 << 30), (u32::MAX, 1 << 31)] {
        let old = |segment: &&Segment| {
            segment.is_plain_ack && segment.seq.wrapping_sub(seq) >> 31 == 1 && segment.ack.wrapping_sub(ack) >> 31 == 1
        };
        assert_eq!(all.iter().filter(old).count(), 1);
    }
}

#[test]
fn giving_up_still_resets_the_peer_of_a_closed_connection() {
    for (is_confirmed, resets, outcome) in [(true, 1, CloseResult::Ended), (false, 0, CloseResult::NoAnswer)] {
        let mut killer = killer(How::Fin);
        fire_timer(&mut killer);
        let reply = from_peer(&killer, 200, 100);
        let confirmation = from_client(&killer, 100, 201);
        capture(&mut killer, &reply);
        if is_confirmed {
            capture(&mut killer, &confirmation);
        }
        assert_eq!((killer.give_up().unwrap().len(), killer.outcome(), killer.due()), (resets, outcome, None));
    }
}

#[test]
fn a_reset_that_the_client_has_rejected_is_no_success_when_time_is_up() {
    let mut killer = killer(How::Reset);
    fire_timer(&mut killer);
    for segment in [from_peer(&killer, 200, 100), from_client(&killer, 100, 150)] {
        capture(&mut killer, &segment);
    }
    assert_eq!((killer.give_up().unwrap().len(), killer.outcome()), (0, CloseResult::NoAnswer));
}
