//! Writes a key, watches a key or keeps a lease alive with the etcd-client crate.
//!
//! By default, a request has no timeout and a connection has no keepalive, so nothing notices a silent member.
//! `--fixed` sets both, and requires a leader. No setting takes a failed member out of use, so `--fixed put` gives the
//! client one endpoint, and replaces it after an error.

use std::process::exit;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions, Error, ResponseHeader, WatchOptions};
use tokio::time::sleep;

const RETRY_DELAY: Duration = Duration::from_millis(250);
/// Only some requests go to a dead member. At a lower rate, several seconds could pass without an error.
const PUT_INTERVAL: Duration = Duration::from_millis(100);
const LEASE_TTL: i64 = 15;
const USAGE: &str = "usage: etcd-example [--fixed] put|watch|lease|idle HOST:PORT...";

/// What must outlast a connection. For etcd, 0 means the current revision.
#[derive(Default)]
struct Progress {
    next_revision: i64,
    lease_id: Option<i64>,
}

fn fail(message: &str) -> ! {
    eprintln!("error: {message}");
    exit(1)
}

fn member(header: Option<&ResponseHeader>) -> u64 {
    header.map_or(0, ResponseHeader::member_id)
}

fn options(is_fixed: bool) -> ConnectOptions {
    if !is_fixed {
        return ConnectOptions::new();
    }
    // etcd closes a connection that pings more often than every 5 s, or that pings without a call in progress.
    ConnectOptions::new()
        .with_timeout(Duration::from_secs(1))
        .with_connect_timeout(Duration::from_secs(1))
        .with_keep_alive(Duration::from_secs(6), Duration::from_secs(2))
        .with_keep_alive_while_idle(false)
        .with_require_leader(true)
}

async fn put(client: &mut Client) -> Result<(), Error> {
    loop {
        let response = client.put("greeting", "hello", None).await?;
        println!("wrote through {:x}", member(response.header()));
        sleep(PUT_INTERVAL).await;
    }
}

async fn idle(client: &mut Client) -> Result<(), Error> {
    let response = client.put("greeting", "hello", None).await?;
    println!("wrote through {:x}", member(response.header()));
    std::future::pending().await
}

async fn watch(client: &mut Client, progress: &mut Progress) -> Result<(), Error> {
    let options = WatchOptions::new().with_start_revision(progress.next_revision);
    let mut stream = client.watch("counter", Some(options)).await?;
    while let Some(response) = stream.message().await? {
        if response.canceled() {
            fail("the server has cancelled the watch");
        }
        if progress.next_revision == 0 {
            progress.next_revision = response.header().map_or(0, |header| header.revision() + 1);
        }
        for pair in response.events().iter().filter_map(|event| event.kv()) {
            progress.next_revision = pair.mod_revision() + 1;
            println!("received {} through {:x}", pair.value_str()?, member(response.header()));
        }
    }
    Ok(())
}

async fn keep_lease(client: &mut Client, progress: &mut Progress) -> Result<(), Error> {
    let id = match progress.lease_id {
        Some(id) => id,
        None => client.lease_grant(LEASE_TTL, None).await?.id(),
    };
    progress.lease_id = Some(id);

    let (mut keeper, mut renewals) = match client.lease_keep_alive(id).await {
        Err(Error::LeaseKeepAliveError(reason)) if reason == "lease not found" => fail("the lease is lost"),
        result => result?,
    };
    loop {
        // This only queues the request. The reply confirms the renewal.
        keeper.keep_alive().await?;
        let Some(renewal) = renewals.message().await? else { return Ok(()) };
        if renewal.ttl() <= 0 {
            fail("the lease is lost");
        }
        println!("renewed through {:x}", member(renewal.header()));
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let mut arguments = std::env::args().skip(1).peekable();
    let is_fixed = arguments.next_if_eq("--fixed").is_some();
    let operation = arguments.next().unwrap_or_default();
    let mut endpoints: Vec<String> = arguments.collect();
    if endpoints.is_empty() {
        fail(USAGE);
    }

    let switches = is_fixed && operation == "put" && endpoints.len() > 1;
    let in_use = if switches { &endpoints[..1] } else { &endpoints };
    let mut client = Client::connect(in_use, Some(options(is_fixed))).await?;
    let mut progress = Progress::default();
    loop {
        let result = match operation.as_str() {
            "put" => put(&mut client).await,
            "watch" => watch(&mut client, &mut progress).await,
            "lease" => keep_lease(&mut client, &mut progress).await,
            "idle" => idle(&mut client).await,
            _ => fail(USAGE),
        };
        match result {
            Ok(()) => eprintln!("error: the server has ended the stream"),
            Err(error) => eprintln!("error: {error}"),
        }
        if switches {
            client.add_endpoint(&endpoints[1]).await?;
            // Without the scheme, this succeeds but removes nothing.
            client.remove_endpoint(format!("http://{}", endpoints[0])).await?;
            endpoints.rotate_left(1);
        }
        sleep(RETRY_DELAY).await;
    }
}
