//! People and their administrators at a terminal, with the real programs.

mod administration;
mod factors;
mod keys;
mod login;
#[cfg(feature = "passkeys")]
mod quickstart;

use std::process::Stdio;

use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    process::{Child, ChildStderr, Command},
};
use url::{Position, Url};

use crate::{
    fixtures::people::support::browser::{Browser, Page},
    support::{
        http::{Answer, Connection},
        process::client_program,
        shell::{Run, Shell},
        soon,
    },
};

/// A browser that does nothing, so that the test can follow the printed URL.
const BROWSER: (&str, &str) = ("BROWSER", "true");

/// A person's own home directory, beside the administrator's.
struct Terminal<'a> {
    shell: &'a Shell<'a>,
    home: String,
}

/// A command that waits for the person.
struct Waiting {
    child: Child,
    errors: BufReader<ChildStderr>,
    said: String,
}

impl<'a> Terminal<'a> {
    fn new(shell: &'a Shell<'a>, name: &str) -> Self {
        Self { shell, home: shell.path(name) }
    }

    fn command(&self, line: &str, environment: &[(&str, &str)]) -> Command {
        let (program, arguments) = line.split_once(' ').unwrap();
        let model = self.shell.command(&[], &[&[("OCTELIUM_HOME", self.home.as_str())], environment].concat());
        let mut command = Command::new(client_program(program).unwrap());
        command.args(arguments.split(' ')).env_clear().kill_on_drop(true);
        command.envs(model.as_std().get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn start(&self, line: &str, environment: &[(&str, &str)]) -> Waiting {
        Waiting::start(self.command(line, environment))
    }

    async fn run(&self, line: &str) -> Run {
        self.start(line, &[]).end().await
    }

    /// Logs in, approved in a browser.
    async fn log_in(&self, browser: &Browser) -> Run {
        let mut login = self.start("octeliumctl login", &[BROWSER]);
        let back = approve(browser, &browser.open(&login.shown().await).await).await;
        assert_eq!(return_to(&back).await.status, 302);
        login.end().await
    }
}

impl Waiting {
    fn start(mut command: Command) -> Self {
        let mut child = command.spawn().unwrap();
        Self { errors: BufReader::new(child.stderr.take().unwrap()), child, said: String::new() }
    }

    /// The next URL, code or key. They stand indented, on lines of their own.
    async fn shown(&mut self) -> String {
        loop {
            let mut line = String::new();
            let read = soon("a line of the program", self.errors.read_line(&mut line)).await.unwrap();
            assert!(read > 0, "it has ended: {}", self.said);
            self.said += &line;
            if line.starts_with("  ") {
                return line.trim().to_owned();
            }
        }
    }

    async fn type_line(&mut self, line: &str) {
        self.child.stdin.as_mut().unwrap().write_all(format!("{line}\n").as_bytes()).await.unwrap();
    }

    async fn end(mut self) -> Run {
        let output = soon("the end of the program", self.child.wait_with_output()).await.unwrap();
        self.errors.read_to_string(&mut self.said).await.unwrap();
        Run { code: output.status.code().unwrap(), out: String::from_utf8(output.stdout).unwrap(), errors: self.said }
    }
}

/// Clicks "Approve". Returns the URL on loopback to which that leads.
async fn approve(browser: &Browser, page: &Page) -> Url {
    decide(browser, page, "approve").await
}

async fn decide(browser: &Browser, page: &Page, answer: &str) -> Url {
    let (action, fields) = page.form("/callback/success/approval");
    let mut form = url::form_urlencoded::Serializer::new(String::new());
    let body = form.extend_pairs(fields).append_pair("answer", answer).finish();
    let approved = browser.post(&page.url.origin().ascii_serialization(), action.as_str(), &body).await;
    approved.next().unwrap_or_else(|| panic!("{approved:?}"))
}

/// The browser's request to the waiting program.
async fn return_to(url: &Url) -> Answer {
    assert_eq!((url.scheme(), url.host_str()), ("http", Some("localhost")), "{url}");
    let mut connection = Connection::plain(([127, 0, 0, 1], url.port().unwrap()).into()).await;
    let target = &url[Position::BeforePath..];
    connection.send(format!("GET {target} HTTP/1.1\r\nHost: {}\r\n\r\n", url.authority())).await;
    connection.answer().await
}

/// Checks the exit code, and that one of the outputs has each of the texts. Runs of spaces count as one.
#[track_caller]
fn says(run: &Run, code: i32, texts: &[&str]) {
    let all = [&run.out, &run.errors].map(|text| text.split_whitespace().collect::<Vec<_>>().join(" ")).join(" ");
    assert!(run.code == code && texts.iter().all(|text| all.contains(text)), "{code} {texts:?}: {run:#?}");
}
