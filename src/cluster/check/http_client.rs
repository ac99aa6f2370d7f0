//! HTTP requests to an [`Endpoint`]. ureq speaks the protocol over our own connection, so no proxy, name lookup or
//! redirect can lead to another server.

use std::io::{self, Read};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Mutex;

use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use serde::de::DeserializeOwned;
use ureq::config::Config;
use ureq::http::{Request, Uri, request};
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport};
use ureq::{Agent, AsSendBody, Error};

use super::endpoint::{Endpoint, QueryError, Stream};

const BUFFER_BYTES: usize = 16 * 1024;
const MAX_BODY_BYTES: u64 = 1 << 20;
const MAX_REDIRECTS: usize = 5;

pub(super) struct Response {
    pub(super) path: String,
    pub(super) status: u16,
    pub(super) body: String,
    /// The server's clock.
    pub(super) date: Option<Timestamp>,
    location: Option<String>,
}

impl Response {
    /// Reads the status as yes or no. A redirect or a rejected request answers nothing, and is an error.
    pub(super) fn verdict(&self) -> Result<bool, QueryError> {
        match self.status {
            200..=299 => Ok(true),
            300..=407 => Err(QueryError::Unexpected(self.summary())),
            _ => Ok(false),
        }
    }

    pub(super) fn summary(&self) -> String {
        let redirect = self.location.as_ref().map(|location| format!(" (redirect to {location})"));
        format!("{} returned {}{}", self.path, self.status, redirect.unwrap_or_default())
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, QueryError> {
        serde_json::from_str(&self.body)
            .map_err(|_| QueryError::Unexpected(format!("{} with an unexpected body", self.summary())))
    }
}

pub(super) fn get(endpoint: &Endpoint, path: &str) -> Result<Response, QueryError> {
    get_with(endpoint, path, &[])
}

/// Follows only redirects to the same server, so no other server receives the headers.
pub(super) fn get_with(endpoint: &Endpoint, path: &str, headers: &[(&str, &str)]) -> Result<Response, QueryError> {
    let request = || headers.iter().fold(Request::builder(), |request, (name, value)| request.header(*name, *value));
    let mut response = send(endpoint, request(), path, ())?;
    for _ in 0..MAX_REDIRECTS {
        let Some(path) = local_redirect(endpoint, &response) else { break };
        response = send(endpoint, request(), &path, ())?;
    }
    Ok(response)
}

pub(super) fn post(endpoint: &Endpoint, path: &str, body: &str, token: Option<&str>) -> Result<Response, QueryError> {
    let mut request = Request::builder().method("POST");
    if let Some(token) = token {
        request = request.header("authorization", token);
    }
    send(endpoint, request, path, body)
}

pub(super) fn delete(endpoint: &Endpoint, path: &str) -> Result<Response, QueryError> {
    send(endpoint, Request::builder().method("DELETE"), path, ())
}

/// Gets `url` over an open connection, without a timeout or redirects. Returns the status and the start of the body,
/// once the whole body has arrived.
pub(crate) fn get_over(connection: TcpStream, url: &Uri) -> anyhow::Result<(u16, String)> {
    let mut response = agent_for(Box::new(connection)).get(url).call().map_err(Error::into_io)?;
    let status = response.status().as_u16();
    let mut start = Vec::new();
    let mut body = response.body_mut().as_reader();
    body.by_ref().take(MAX_BODY_BYTES).read_to_end(&mut start)?;
    io::copy(&mut body, &mut io::sink())?;
    Ok((status, String::from_utf8_lossy(&start).into_owned()))
}

fn agent_for(connection: Box<dyn Stream>) -> Agent {
    let config = Agent::config_builder().http_status_as_error(false).max_redirects(0).proxy(None).build();
    Agent::with_parts(config, Connected(Mutex::new(Some(connection))), NoLookup)
}

/// The connection is already open, so its address does not matter.
#[derive(Debug)]
struct NoLookup;

impl Resolver for NoLookup {
    fn resolve(&self, _: &Uri, _: &Config, _: NextTimeout) -> Result<ResolvedSocketAddrs, Error> {
        let mut addresses = self.empty();
        addresses.push((Ipv4Addr::UNSPECIFIED, 0).into());
        Ok(addresses)
    }
}

fn local_redirect(endpoint: &Endpoint, response: &Response) -> Option<String> {
    let location = response.location.as_deref().filter(|location| !location.starts_with("//"))?;
    if location.starts_with('/') {
        return Some(location.to_owned());
    }
    if !location.contains("://") {
        return Some(format!("{}/{location}", response.path.rsplit_once('/')?.0));
    }
    let url: Uri = location.parse().ok()?;
    let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("https") { 443 } else { 80 });
    let is_same_server = format!("{}:{port}", url.host()?) == endpoint.address.to_string();
    url.path_and_query().filter(|_| is_same_server).map(ToString::to_string)
}

fn send(
    endpoint: &Endpoint,
    request: request::Builder,
    path: &str,
    body: impl AsSendBody,
) -> Result<Response, QueryError> {
    let path = format!("/{}", path.trim_start_matches('/'));
    let agent = agent_for(endpoint.connect()?);
    let exchange = || -> Result<Response, Error> {
        // The connection adds TLS, if any.
        let mut response = agent.run(request.uri(format!("http://{}{path}", endpoint.address)).body(body)?)?;
        let status = response.status();
        let body = response.body_mut().read_to_vec()?;
        let header = |name: &str| response.headers().get(name)?.to_str().ok();
        log::debug!("{}: {}{path} returned {status}", endpoint.name, endpoint.address);
        Ok(Response {
            path,
            status: status.as_u16(),
            body: String::from_utf8_lossy(&body).into_owned(),
            date: header("date").and_then(|date| DateTimeParser::new().parse_timestamp(date).ok()),
            location: header("location").filter(|_| status.is_redirection()).map(str::to_owned),
        })
    };
    exchange().map_err(|error| match error {
        Error::Io(error) => endpoint.classify(&error),
        other => QueryError::Unexpected(format!("HTTP request failed: {other}")),
    })
}

/// Hands one open connection to ureq.
#[derive(Debug)]
struct Connected(Mutex<Option<Box<dyn Stream>>>);

impl Connector for Connected {
    type Out = Connection;

    fn connect(&self, _: &ConnectionDetails, _: Option<()>) -> Result<Option<Connection>, Error> {
        let stream = self.0.lock().ok().and_then(|mut stream| stream.take());
        Ok(stream.map(|stream| Connection { stream, buffers: LazyBuffers::new(BUFFER_BYTES, BUFFER_BYTES) }))
    }
}

#[derive(Debug)]
struct Connection {
    stream: Box<dyn Stream>,
    buffers: LazyBuffers,
}

impl Transport for Connection {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, _: NextTimeout) -> Result<(), Error> {
        self.stream.write_all(&self.buffers.output()[..amount])?;
        Ok(self.stream.flush()?)
    }

    fn await_input(&mut self, _: NextTimeout) -> Result<bool, Error> {
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    /// Keeps ureq from reusing the connection.
    fn is_open(&mut self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;
    use std::time::Duration;

    use super::super::endpoint::Access;
    use super::*;
    use crate::cluster::check::Evidence;

    #[test]
    fn a_response_that_stalls_in_the_body_times_out() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let timeout = Duration::from_millis(300);
        let address = server.local_addr().unwrap();
        let access = &Access::default();
        std::thread::scope(|scope| {
            let serving = scope.spawn(|| {
                let (mut client, _) = server.accept().unwrap();
                client.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nab").unwrap();
                client
            });
            let response = get(
                &Endpoint { name: "a", address, access, timeout, server_ns: None, evidence: Evidence::Active },
                "/",
            );
            drop(serving.join());
            assert_eq!(response.err(), Some(QueryError::Timeout(timeout)));
        });
    }
}
