//! Pages that only tell something: a refusal, or that a step is done.

use askama::Template;
use http::{HeaderValue, StatusCode, header};
use octelium_actors::sessions::SessionEntry;
use octelium_control::login::{Logins, Reason, Refusal};

use crate::{
    Response,
    flow::Flow,
    page::{self, Frame},
    visit::Visit,
    words,
};

#[derive(Template)]
#[template(path = "notice.html")]
struct Notice<'a> {
    frame: Frame,
    text: &'a str,
    /// Labels and URLs, the main one first.
    links: Vec<(&'static str, String)>,
    /// The reason and the decision ID of a refusal.
    refusal: Option<(&'a str, &'a str)>,
}

fn title(reason: Reason) -> &'static str {
    match reason {
        Reason::NotFound => "Page not found",
        Reason::CookiesBlocked => "Cookies are blocked",
        Reason::InvitationInvalid => "This invitation no longer works",
        Reason::NotAdmitted | Reason::NoUser | Reason::Blocked | Reason::LinkedToAnother | Reason::EmailUnverified => {
            "You can't log in"
        }
        _ => "That didn't work",
    }
}

/// The page for a step of the portal that has failed.
pub(crate) fn refusal(visit: &mut Visit, refusal: Refusal) -> Response {
    let reason = refusal.reason;
    // With so many tries, the log-in page waits for a click.
    let again = Flow { tries: u8::MAX, ..visit.flow.clone() };
    let switch = Flow { is_switch: true, ..again.clone() };
    let links = match (reason, visit.browser.session.is_some()) {
        (Reason::HttpsNeeded, _) => Vec::new(),
        (Reason::NotFound | Reason::TooManyCalls, _) => vec![("Go to the portal", "/".to_owned())],
        (Reason::OtherUser, _) => {
            vec![("Go to the portal", "/".to_owned()), ("Use another account", switch.at("/logout"))]
        }
        (Reason::Blocked | Reason::LevelUnreachable, true) => {
            vec![("Try again", again.at("/login")), ("Use another account", switch.at("/logout"))]
        }
        (
            Reason::NotAdmitted | Reason::NoUser | Reason::Blocked | Reason::LinkedToAnother | Reason::EmailUnverified,
            false,
        ) => {
            vec![("Use another account", switch.at("/login")), ("Try again", again.at("/login"))]
        }
        (Reason::Invalid | Reason::InvitationInvalid, _) => vec![("Go to the portal", "/".to_owned())],
        _ => vec![("Try again", again.at("/login"))],
    };
    let frame = Frame::of(visit, title(reason));
    visit.refusal = Some(refusal);
    let mut response = page::show(
        visit,
        &Notice { frame, text: reason.sentence(), links, refusal: Some((reason.text(), &visit.request.decision)) },
    );
    if reason == Reason::TooManyCalls {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}

pub(crate) fn done(visit: &Visit, title: &str, text: &str, link: (&'static str, String)) -> Response {
    page::show(visit, &Notice { frame: Frame::of(visit, title), text, links: vec![link], refusal: None })
}

/// The page for something that is gone, or was never this person's.
pub(crate) fn missing(visit: &mut Visit, title: &str, text: &str, link: (&'static str, String)) -> Response {
    let frame = Frame::of(visit, title);
    visit.refusal = Some(Reason::NotFound.because(title));
    let refusal = Some((Reason::NotFound.text(), visit.request.decision.as_str()));
    page::show(visit, &Notice { frame, text, links: vec![link], refusal })
}

/// The page for a handshake that has failed at a Service's host.
pub fn refused(logins: &Logins, reason: Reason, decision: &str) -> Response {
    let (frame, links) = (Frame::plain(logins, title(reason)), vec![("Try again", "/".to_owned())]);
    page::html(
        reason.status(),
        &logins.origin(),
        &Notice { frame, text: reason.sentence(), links, refusal: Some((reason.text(), decision)) },
    )
}

/// The page for a person whom a Service denies. `is_blocked`: a gate has refused them, not a policy.
pub fn denied(logins: &Logins, session: &SessionEntry, url: &str, is_blocked: bool, decision: &str) -> Response {
    let origin = logins.origin();
    let text = match is_blocked {
        true => Reason::Blocked.sentence(),
        false => "Your account isn't allowed to open this page. If you need it, send your administrator the ID below.",
    };
    let switch = Flow { is_switch: true, ..Flow::to(url) }.at(&format!("{origin}/logout"));
    let links = vec![("See what you can open", format!("{origin}/")), ("Use another account", switch)];
    let frame = Frame { person: words::person(session), ..Frame::plain(logins, "You don't have access") };
    page::html(StatusCode::FORBIDDEN, &origin, &Notice { frame, text, links, refusal: Some(("DENIED", decision)) })
}

/// The page for a form that came without a sufficient Session. A redirect would lose its content unnoticed.
pub fn form_not_sent(logins: &Logins, login_url: &str, code: &str, decision: &str) -> Response {
    let text = "The form wasn't sent. To keep what you typed, open the log-in in a new tab, then reload this one.";
    let (frame, links) = (Frame::plain(logins, "You need to log in again"), vec![("Log in", login_url.to_owned())]);
    page::html(
        StatusCode::UNAUTHORIZED,
        &logins.origin(),
        &Notice { frame, text, links, refusal: Some((code, decision)) },
    )
}
