//! Opens a page of the cluster in the person's browser, and receives its result on a loopback port (RFC 8252 §7.3).

use std::{
    cell::Cell,
    convert::Infallible,
    io::{self, ErrorKind},
    net::{Ipv4Addr, Ipv6Addr},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, bail};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use futures_util::{StreamExt, stream::FuturesUnordered};
use hyper::{
    Request, Response, StatusCode,
    body::Incoming,
    header::{self, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};

use crate::{
    config,
    exit::{self, Exit},
    output,
};

/// The cluster sends a browser to no lower port.
const PORT_MIN: u16 = 10_000;
const PORT_TRIES: usize = 20;
const WAIT_MAX: Duration = Duration::from_secs(5 * 60);
/// Browsers open connections in advance, and may never use them.
const CONNECTION_LIFE: Duration = Duration::from_secs(10);
const CONNECTIONS_MAX: usize = 32;

/// Whether a browser that starts here would be in front of the person.
pub fn is_at_hand() -> bool {
    let is_any_set = |names: &[&str]| names.iter().any(|name| config::variable(name).is_some());
    !is_any_set(&["SSH_CONNECTION", "SSH_TTY"])
        && (octelium_platform::HAS_DESKTOP || is_any_set(&["BROWSER", "DISPLAY", "WAYLAND_DISPLAY"]))
}

/// The command lines to try: those of `$BROWSER`, in which `%s` stands for the URL, or else the system's.
fn commands(chosen: Option<&str>, url: &str) -> Vec<Vec<String>> {
    let lines = chosen.unwrap_or(octelium_platform::BROWSER).split(octelium_platform::LIST_SEPARATOR);
    let words = |line: &str| {
        let last = (!line.contains("%s")).then(|| url.to_owned());
        line.split_whitespace().map(|word| word.replace("%s", url)).chain(last).collect()
    };
    lines.filter(|line| !line.trim().is_empty()).map(words).collect()
}

/// Starts the browser, and prints the URL in case none appears.
///
/// # Errors
/// If it isn't an https URL: the server names it, and other schemes start other programs.
pub fn open(url: &str) -> anyhow::Result<()> {
    if !url.starts_with("https://") || !url.bytes().all(|byte| byte.is_ascii_graphic()) {
        bail!("the log-in page `{url}` is not an https URL; correct the nodes' `publicUrl`");
    }
    let start = |words: &Vec<String>| {
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        // Ctrl-C at a later prompt must not close the browser.
        octelium_platform::in_own_group(&mut command);
        command.spawn().is_ok()
    };
    let lead = match commands(config::variable("BROWSER").as_deref(), url).iter().any(start) {
        true => "Continue in your browser. If it doesn't open, go to:",
        false => "Open this page in a browser on this machine:",
    };
    output::diagnostic(&format!("{lead}\n\n  {url}\n"));
    Ok(())
}

/// The address `http://localhost:PORT/callback/success/SUFFIX`, to which the cluster sends the browser.
pub struct Callback {
    /// The same on both loopback addresses.
    pub port: u16,
    /// Random, so that no web page can guess the address.
    pub suffix: String,
    v4: TcpListener,
    v6: Option<TcpListener>,
}

impl Callback {
    /// Listens on a free port.
    ///
    /// # Errors
    /// If there is none.
    pub async fn listen() -> anyhow::Result<Self> {
        for _ in 0..PORT_TRIES {
            let v4 = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.context("cannot listen on 127.0.0.1")?;
            let port = v4.local_addr()?.port();
            // `localhost` may mean either address, so no other program may have the port on one of them.
            let v6 = TcpListener::bind((Ipv6Addr::LOCALHOST, port)).await;
            if port >= PORT_MIN && !v6.as_ref().is_err_and(|error| error.kind() == ErrorKind::AddrInUse) {
                let suffix = uuid::Uuid::new_v4().simple().to_string()[..8].to_owned();
                return Ok(Self { port, suffix, v4, v6: v6.ok() });
            }
        }
        bail!("there is no free local port from {PORT_MIN} on for the browser to return to")
    }

    /// Waits for a request whose query has `parameter` with a message that is `expected`. Others get 404.
    ///
    /// The browser then goes on to `next`, or is told to close the page.
    ///
    /// # Errors
    /// If none comes within five minutes.
    pub async fn receive<M: Message + Default>(
        self,
        parameter: &str,
        next: Option<&str>,
        expected: impl Fn(&M) -> bool,
    ) -> anyhow::Result<M> {
        let path = format!("/callback/success/{}", self.suffix);
        let read = |request: &Request<Incoming>| {
            let mut pairs = request.uri().query().filter(|_| request.uri().path() == path)?.split('&');
            let value = pairs.find_map(|pair| pair.strip_prefix(parameter)?.strip_prefix('='))?;
            M::decode(URL_SAFE_NO_PAD.decode(value).ok()?.as_slice()).ok().filter(&expected)
        };
        let receiving = async {
            let mut open = FuturesUnordered::new();
            loop {
                tokio::select! {
                    stream = self.accept(), if open.len() < CONNECTIONS_MAX => open.push(serve(stream?, &read, next)),
                    Some(message) = open.next() => {
                        if let Some(message) = message {
                            return anyhow::Ok(message);
                        }
                    }
                }
            }
        };
        let late = || exit::Error::new(Exit::Unauthenticated, "the browser did not return within 5 minutes; try again");
        timeout(WAIT_MAX, receiving).await.map_err(|_| late())?
    }

    async fn accept(&self) -> io::Result<TcpStream> {
        let accepted = match &self.v6 {
            None => self.v4.accept().await,
            Some(v6) => tokio::select! {
                accepted = self.v4.accept() => accepted,
                accepted = v6.accept() => accepted,
            },
        };
        Ok(accepted?.0)
    }
}

/// Responds to one request, and returns its message once the response is sent.
async fn serve<M>(stream: TcpStream, read: &impl Fn(&Request<Incoming>) -> Option<M>, next: Option<&str>) -> Option<M> {
    let received = Cell::new(None);
    let respond = |request: Request<Incoming>| {
        let message = read(&request);
        let response = response(message.is_some(), next);
        received.set(message);
        std::future::ready(Ok::<_, Infallible>(response))
    };
    let connection =
        http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), service_fn(respond));
    // The message counts even if the browser has left.
    timeout(CONNECTION_LIFE, connection).await.ok();
    received.take()
}

fn response(is_expected: bool, next: Option<&str>) -> Response<String> {
    let text = if is_expected { "Done. Close this page and return to your terminal.\n" } else { "Not found.\n" };
    let mut response = Response::new(text.to_owned());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if !is_expected {
        *response.status_mut() = StatusCode::NOT_FOUND;
    } else if let Some(next) = next.and_then(|url| HeaderValue::from_str(url).ok()) {
        *response.status_mut() = StatusCode::FOUND;
        response.headers_mut().insert(header::LOCATION, next);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn the_url_is_one_argument_of_each_command() {
        let expected = [vec!["firefox", "--new-tab", "https://x/?a;b"], vec!["w3m", "-o=https://x/?a;b"]];
        assert_eq!(commands(Some("firefox --new-tab: :w3m -o=%s"), "https://x/?a;b"), expected);
    }

    #[test]
    fn only_https_is_opened() {
        for url in ["file:///etc/passwd", "--help", "http://x.org", "https://x.org/ --flag"] {
            assert!(open(url).is_err(), "{url}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_ends() {
        let waited = Callback::listen().await.unwrap().receive::<()>("x", None, |()| true).await;
        assert_eq!(exit::of(&waited.unwrap_err()), Exit::Unauthenticated);
    }
}
