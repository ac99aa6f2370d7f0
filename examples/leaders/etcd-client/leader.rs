//! Runs a job as the winner of an election with the etcd-client crate, and exits when its lease is lost.
//!
//! The crate renews no lease by itself. A program learns of a loss only from the reply to its own renewal, which has no
//! timeout. With `FIXED=1`, a local timer ends the program before the lease can expire.
//!
//! To build it, run `cargo build --examples` in examples/etcd/etcd-client.

use std::error::Error;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::Duration;
use std::{env, thread};

use etcd_client::Client;
use tokio::time::{Instant, sleep, timeout_at};

const TTL: i64 = 10;
const INTERVAL: Duration = Duration::from_secs(1);
/// A renewal is trusted for this long after it was sent.
const TRUSTED_FOR: Duration = Duration::from_secs(8);

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn run_job(listener: TcpListener) {
    for mut stream in listener.incoming().flatten() {
        let _ = stream.read(&mut [0; 1024]);
        let _ = stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n");
    }
}

async fn lead(mut client: Client, lease: i64) -> Result<()> {
    client.campaign("job", env::var("PLAYDEAD_COPY")?, lease).await?;
    let listener = TcpListener::bind("127.0.0.1:8000")?;
    thread::spawn(|| run_job(listener));
    std::future::pending().await
}

async fn renew_as_documented(mut client: Client, lease: i64) -> Result<()> {
    let (mut keeper, mut replies) = client.lease_keep_alive(lease).await?;
    loop {
        keeper.keep_alive().await?;
        if replies.message().await?.is_none_or(|reply| reply.ttl() <= 0) {
            return Err("the lease has expired".into());
        }
        sleep(INTERVAL).await;
    }
}

async fn renew_with_timer(mut client: Client, lease: i64, granted: Instant) -> Result<()> {
    let mut renewed = granted;
    while renewed.elapsed() < TRUSTED_FOR {
        let sent = Instant::now();
        // Opening the stream renews the lease once, and fails if the lease has expired.
        if timeout_at(renewed + TRUSTED_FOR, client.lease_keep_alive(lease)).await?.is_ok() {
            renewed = sent;
        }
        sleep(INTERVAL).await;
    }
    Err("the lease was not renewed in time".into())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let endpoints = env::var("ETCD_ENDPOINTS")?;
    let mut client = Client::connect(endpoints.split(',').collect::<Vec<_>>(), None).await?;
    let granted = Instant::now();
    let lease = client.lease_grant(TTL, None).await?.id();

    let leading = lead(client.clone(), lease);
    if env::var("FIXED").is_ok_and(|value| !value.is_empty()) {
        tokio::try_join!(renew_with_timer(client, lease, granted), leading)?;
    } else {
        tokio::try_join!(renew_as_documented(client, lease), leading)?;
    }
    Ok(())
}
