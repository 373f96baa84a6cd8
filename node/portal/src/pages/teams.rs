//! A person's teams, and the invitations that wait for an answer.

use askama::Template;
use octelium_actors::sessions::SessionEntry;
use octelium_api::control::{Membership, list_own_teams_response::Offer};
use tonic::Status;

use crate::{
    Outcome,
    console::{
        api::Failure,
        frame::with_status,
        text::{self, Prose},
    },
    flow::Flow,
    page::{self, Frame},
    visit::Visit,
    words,
};

const PATH: &str = "/teams";

#[derive(Template)]
#[template(path = "teams.html")]
struct Page {
    frame: Frame,
    invitations: Vec<Invitation>,
    teams: Vec<Membership>,
    /// What the form has done.
    result: Prose,
    /// Why it has failed.
    problem: Prose,
}

struct Invitation {
    team: String,
    author: String,
    expires: String,
    terms: Vec<String>,
}

impl Page {
    fn of(visit: &Visit, session: &SessionEntry) -> Self {
        let own = visit.logins.own_teams(session).unwrap_or_default();
        let shown = |Offer { team, invitation, terms }| {
            let invitation = invitation.unwrap_or_default();
            let expires = words::when(invitation.expires_at.map(|end| end.seconds), visit.logins.now_unix());
            Invitation { team, author: invitation.invited_by, expires, terms }
        };
        Self {
            frame: Frame::tab(visit, "Teams", PATH),
            invitations: own.offers.into_iter().map(shown).collect(),
            teams: own.teams,
            result: Prose::default(),
            problem: Prose::default(),
        }
    }
}

pub(crate) async fn show(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()? else { return visit.continue_with(&Flow::to(PATH)) };
    Ok(page::show(visit, &Page::of(visit, &session)))
}

pub(crate) async fn answer(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()? else { return visit.continue_with(&Flow::to(PATH)) };
    let team = visit.field("team");
    let done = match visit.field("do").as_str() {
        "join" => visit.logins.join_team(&session, &team).await.map(|()| format!("you have joined team {team}")),
        "leave" => visit.logins.leave_team(&session, &team).await,
        _ => return Ok(page::redirect(PATH)),
    };

    let now = Page::of(visit, &session);
    Ok(match done {
        Ok(sentence) => page::show(visit, &Page { result: text::sentence(&sentence), ..now }),
        Err(rejection) => {
            let failure = Failure::from(Status::from(rejection));
            with_status(&failure, page::show(visit, &Page { problem: text::sentence(&failure.message), ..now }))
        }
    })
}
