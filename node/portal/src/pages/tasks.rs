//! A person's own tasks.

use askama::Template;
use octelium_actors::sessions::SessionEntry;
use octelium_control::login::CallingToken;

use crate::{
    Outcome, Response,
    console::{
        api::Failure,
        frame::with_status,
        text::{self, Prose},
    },
    flow::Flow,
    page::{self, Frame},
    tasks::{Details, List, Visitor},
    visit::Visit,
};

const PATH: &str = "/tasks";

#[derive(Template)]
#[template(path = "tasks.html")]
struct Page {
    frame: Frame,
    id: String,
    list: Option<List>,
    details: Option<Details>,
    /// Why there is neither.
    problem: Prose,
}

impl Page {
    fn empty(visit: &Visit, title: &str) -> Self {
        let frame = Frame::tab(visit, title, PATH);
        Self { frame, id: String::new(), list: None, details: None, problem: Prose::default() }
    }
}

pub fn link(id: &str) -> String {
    page::url(PATH, &[("id", id)])
}

fn visitor<'a>(visit: &'a Visit, session: &'a SessionEntry) -> Visitor<'a> {
    Visitor {
        api: &visit.request.api,
        caller: CallingToken { session: session.uid, id: session.tokens.first().map_or(0, |token| token.id) },
        user: &session.user.reference.name,
        csrf: &visit.csrf,
        now_unix: visit.logins.now_unix(),
        is_in_console: false,
        has_portal: true,
        may_end_others: false,
    }
}

fn failed(visit: &Visit, id: String, failure: &Failure) -> Response {
    let page = Page { id, problem: text::sentence(&failure.message), ..Page::empty(visit, "Tasks") };
    with_status(failure, page::show(visit, &page))
}

pub(crate) async fn show(visit: &mut Visit) -> Outcome {
    let [id, before] = ["id", "before"].map(|name| visit.parameter(name).unwrap_or_default().trim().to_owned());
    let Some(session) = visit.member()? else { return visit.continue_with(&Flow::to(&link(&id))) };
    let visitor = visitor(visit, &session);
    let page = match id.as_str() {
        "" => visitor.list(&before).await.map(|list| Page { list: Some(list), ..Page::empty(visit, "Tasks") }),
        id => visitor.details(id, &before).await.map(|details| {
            let empty = Page::empty(visit, &details.title);
            Page { details: Some(details), ..empty }
        }),
    };
    Ok(page.map_or_else(|failure| failed(visit, id, &failure), |page| page::show(visit, &page)))
}

pub(crate) async fn act(visit: &mut Visit) -> Outcome {
    let id = visit.field("id");
    let Some(session) = visit.member()? else { return visit.continue_with(&Flow::to(&link(&id))) };
    let done = visitor(visit, &session).act(&id, &visit.field("do")).await;
    Ok(done.map_or_else(|failure| failed(visit, id, &failure), |url| page::redirect(&url)))
}
