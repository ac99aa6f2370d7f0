//! The value of `--request`.

use std::str::FromStr;

use derive_more::Display;
use ureq::http::Uri;

/// How a drill calls a service.
#[derive(Debug, Clone, PartialEq, Display)]
pub(crate) enum Request {
    Url(Uri),
    Shell(String),
}

impl FromStr for Request {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let first_word =
            text.split_whitespace().next().ok_or("the request is empty; check for an empty shell variable")?;
        // A program's name has no colon before its first slash, but the value of a variable may.
        let Some((scheme, _)) = first_word.split_once(':').filter(|(start, _)| !start.contains(['/', '='])) else {
            return Ok(Self::Shell(text.to_owned()));
        };
        if !scheme.eq_ignore_ascii_case("http") {
            return Err(
                "a URL must start with http://; for HTTPS or another protocol, give a command such as `curl -f URL`"
                    .into(),
            );
        }
        let url: Uri = text.trim().parse().map_err(|error| format!("invalid URL: {error}"))?;
        let host_and_port = url.authority().and_then(|authority| authority.as_str().rsplit('@').next());
        let has_valid_port = url.port_u16().is_some() || host_and_port == url.host();
        if url.scheme().is_none() || url.host().is_none_or(str::is_empty) || !has_valid_port {
            return Err("invalid URL; write it as http://HOST:PORT/PATH".into());
        }
        Ok(Self::Url(url))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_an_http_url_or_a_command() {
        for text in ["http://localhost:8000/orders?a=1", "HTTP://me:pw@[::1]/", "http://app"] {
            assert!(matches!(text.parse(), Ok(Request::Url(_))), "{text}");
        }
        for text in ["curl -f https://app/", "./a:b", "URL=redis://a ./check", "true"] {
            assert_eq!(text.parse(), Ok(Request::Shell(text.into())));
        }
        for text in [
            " ",
            "https://app/",
            "localhost:8000/x",
            "[::1]:80",
            "http://",
            "http:80",
            "http://a:99999/",
            "http://a/b c",
        ] {
            assert!(text.parse::<Request>().is_err(), "{text}");
        }
    }
}
