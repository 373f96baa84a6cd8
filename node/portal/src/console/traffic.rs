//! The access records of all nodes, the newest first.

use askama::Template;
use octelium_api::control::{ReadAccessLogResponse, access_log_filter::View};
use tonic::Code;

use super::{
    Console, Outcome,
    api::{self, Failure},
    frame,
    lists::Pager,
};
use crate::{
    records::{self, Filters, OUTCOMES, Options, Row},
    words,
};

const UPDATE_SECONDS: u32 = 3;
const VIEWS: [(&str, &str); 2] = [("", "Without administration"), ("all", "With administration and assets")];

#[derive(Template)]
#[template(path = "console/traffic.html")]
struct Traffic {
    query: Query,
    outcomes: Options,
    views: Options,
    /// Whether the visitor may open a call's page.
    may_ask: bool,
    /// `None` if the search was refused.
    found: Option<Found>,
}

#[derive(Default, PartialEq)]
struct Query {
    text: String,
    id: String,
    service: String,
    user: String,
    team: String,
    key: String,
    task: String,
    view: String,
    shared: Filters,
}

struct Found {
    rows: Vec<Row>,
    has_more: bool,
    pager: Pager,
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let query = Query::read(console);
    let (found, failure) = match query.search(console).await {
        Ok(answer) => (Some(Found::of(console, answer)), None),
        // The form stays, so that a mistyped name can be corrected.
        Err(failure) if matches!(failure.code, Code::NotFound | Code::InvalidArgument) => {
            console.warn(failure.message.clone());
            (None, Some(failure))
        }
        Err(failure) => return Err(failure),
    };
    let update_seconds = if found.is_some() && query.is_live() { UPDATE_SECONDS } else { 0 };
    let page = Traffic {
        outcomes: Options::new(
            OUTCOMES.into_iter().chain([("shadow", "Flagged in shadow mode")]),
            &query.shared.outcome,
        ),
        views: Options::new(VIEWS, &query.view),
        may_ask: console.surroundings.has("/console/why"),
        query,
        found,
    };
    let response = console.page_every(update_seconds, "Traffic", &page);
    Ok(match failure {
        Some(failure) => frame::with_status(&failure, response),
        None => response,
    })
}

impl Query {
    fn read(console: &Console) -> Self {
        let [text, id, service, user, key, task, view] =
            ["q", "id", "service", "user", "key", "task", "view"].map(|name| console.parameter(name));
        let (id, service) = (records::pasted_id(&id), words::service(&service).to_owned());
        let team = console.parameter("team");
        Self { text, id, service, user, team, key, task, view, shared: Filters::read(|name| console.parameter(name)) }
    }

    fn is_filtered(&self) -> bool {
        *self != Self::default()
    }

    /// Whether one of those is set that the page otherwise folds away.
    fn has_more_filters(&self) -> bool {
        let Self { service, key, task, id, view, shared, .. } = self;
        [service, key, task, id, view, &shared.model, &shared.until].iter().any(|value| !value.is_empty())
    }

    /// The past doesn't change, and a search for a text reads too much to be repeated.
    fn is_live(&self) -> bool {
        [&self.text, &self.id, &self.shared.until, &self.shared.before].iter().all(|value| value.is_empty())
    }

    async fn search(&self, console: &Console) -> Result<ReadAccessLogResponse, Failure> {
        let mut request = self.shared.request(console.now_unix())?;
        request.text.clone_from(&self.text);
        let filter = request.filter.get_or_insert_default();
        filter.decision.clone_from(&self.id);
        filter.service.clone_from(&self.service);
        filter.user.clone_from(&self.user);
        filter.team = self.team.to_lowercase();
        filter.key = self.key.to_lowercase();
        filter.task.clone_from(&self.task);
        filter.shadow = self.shared.outcome == "shadow";
        if self.view == "all" {
            filter.set_view(View::All);
        }
        console.call(api::READ_ACCESS_LOG, request).await
    }
}

impl Found {
    fn of(console: &Console, answer: ReadAccessLogResponse) -> Self {
        let rows = Row::all(&answer, console.now_unix());
        let pager = Pager::backwards(console, &records::coverage(&answer), &answer.cursor);
        answer.warnings.into_iter().for_each(|warning| console.warn(warning));
        Self { rows, has_more: !answer.cursor.is_empty(), pager }
    }
}
