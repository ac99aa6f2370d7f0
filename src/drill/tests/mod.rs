//! Verdicts for scripted clients. Times are in milliseconds; the fault starts at 2 s and is healed at 12 s.

mod case;
mod etcd;
mod etcd_grace;
mod etcd_replay;
mod failover;
mod helpers;
mod hints;
mod leaders_replay;
mod limits;
mod output;
mod pauses;
mod recordings;
mod slow_traffic;
mod sockets;
mod stuck;
mod usage;
