//! Programs that meet a fault although it sees no new data from them or for them.

use super::case::{Case, FROM_SERVER, TO_SERVER, client, flow, orphan, server};
use super::{NONE, check, on_both, on_client, received, written};
use crate::fault::Kind;
use crate::linux::netlink::sockets::Socket;
use crate::linux::netlink::sockets::TcpState::FinWait1;

#[test]
fn the_reset_of_a_stuck_request_is_a_hit_if_its_program_reacts() {
    let stuck = Socket { is_retransmitting: true, ..written(5, client()) };
    let repeats = |kind| on_client(kind).before(stuck).in_second(2).data(TO_SERVER);
    let reset = || repeats(Kind::Rebooted);
    let after_ms = |ms_since_received| Socket { ms_since_received, ..stuck };
    let has_read = |case: &mut Case| case.sampled.read_error.extend([flow(TO_SERVER)]);
    let was_unlisted = |case: &mut Case| case.start.ended_before_listing.extend([flow(TO_SERVER)]);
    check(vec![
        ("it closes at the reset", reset().destroyed(after_ms(2250)), "client"),
        ("it closes later", reset().destroyed(after_ms(2251)), NONE),
        ("the same, but it has read the error", reset().destroyed(after_ms(2251)).with(has_read), "client"),
        ("it closed before the reset", reset().destroyed(written(6, after_ms(2000))), NONE),
        ("the kind resets nothing", repeats(Kind::DeadHost).destroyed(after_ms(2000)), NONE),
        ("it aborts before it retransmits", on_client(Kind::Rebooted).before(stuck).destroyed(stuck), NONE),
        ("it is reset before the first listing", reset().destroyed(stuck).with(was_unlisted), "client"),
        ("it timed out before the commit", on_client(Kind::Rebooted).reset(stuck).with(was_unlisted), NONE),
    ]);
}

#[test]
fn an_unfinished_transfer_is_a_hit_once_it_has_run_dry() {
    let dry = Socket { ms_since_received: 1000, ..received(100_000, client()) };
    let behind = Socket { unread: 5, ..dry };
    let full = Socket { is_window_full: Some(true), ..behind };
    let fast = Socket { ms_since_received: 50, ..dry };
    let sender = Socket { unsent: 100_000, ..written(200_000, server()) };
    let alone = |socket| on_client(Kind::DeadHost).before(socket);
    let both = |socket, sender| on_both(Kind::DeadHost).before(socket).before(sender).destroyed(dry);
    let upload = alone(client()).with(|case| case.sampled.run_dry.extend([flow(FROM_SERVER)]));
    check(vec![
        ("it reads all and gives up", alone(full).after(orphan(FinWait1, dry)), "client"),
        ("it closes without reading", alone(full).destroyed(full), NONE),
        ("the rest arrives", alone(full).destroyed(received(200_000, dry)), NONE),
        ("it reads a complete reply", alone(behind).destroyed(dry), NONE),
        ("the same, which has filled the window", both(full, server()), NONE),
        ("only the sender shows that more is to come", both(behind, sender), "client"),
        ("that sender has closed its socket", both(behind, orphan(FinWait1, sender)), "client"),
        ("that sender lacks only an ACK", both(behind, written(100_001, sender)), NONE),
        ("it has read all before the first listing", both(fast, sender), "client"),
        (
            "the same, after a pause",
            both(dry, sender).with(|case| case.start.had_unread.extend([dry.cookie])),
            "client",
        ),
        ("it had run dry before the fault", both(dry, sender), NONE),
        ("an upload", upload, "client"),
        ("hush", on_client(Kind::Hush).before(full).destroyed(dry), NONE),
    ]);
}
