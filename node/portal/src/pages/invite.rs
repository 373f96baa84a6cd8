//! An invitation's token is in the URL's fragment, which no server, log or link preview gets. A script posts it.

use askama::Template;
use octelium_control::login::{Challenge, Reason};

use crate::{
    Outcome,
    page::{self, Frame},
    visit::Visit,
};

#[derive(Template)]
#[template(path = "invite.html")]
struct Invite {
    frame: Frame,
    /// The token and the registration, once the token is known.
    opened: Option<(String, Challenge)>,
}

pub(crate) async fn show(visit: &mut Visit) -> Outcome {
    Ok(page::show(visit, &Invite { frame: Frame::of(visit, "Your invitation"), opened: None }))
}

pub(crate) async fn open(visit: &mut Visit) -> Outcome {
    let token = visit.field("token");
    let token = token.trim().rsplit('#').next().unwrap_or_default();
    let (user, challenge) = visit.logins.open_invitation(&visit.browser, token).await?;
    let frame = Frame { person: String::new(), ..Frame::of(visit, &format!("Welcome, {user}")) };
    Ok(page::show(visit, &Invite { frame, opened: Some((token.to_owned(), challenge)) }))
}

pub(crate) async fn accept(visit: &mut Visit) -> Outcome {
    let [token, state, response] = ["token", "state", "response"].map(|name| visit.field(name));
    match visit.logins.accept_invitation(&visit.browser, &token, &state, &response).await {
        Ok(logged_in) => visit.log_in(logged_in),
        // The invitation is still good, and its token has left the address bar.
        Err(refusal) if matches!(refusal.reason, Reason::PasskeyInvalid | Reason::Expired) => {
            visit.refusal = Some(refusal);
            return open(visit).await;
        }
        Err(refusal) => return Err(refusal),
    }
    Ok(page::redirect("/"))
}
