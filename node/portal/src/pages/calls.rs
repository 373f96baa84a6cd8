//! A person's own calls, and why one of them failed.

use std::{collections::BTreeSet, sync::Arc};

use askama::Template;
use octelium_actors::sessions::SessionEntry;
use octelium_api::control::{Explanation, ReadAccessLogResponse, explanation::Cause};
use tonic::Code;

use super::{service, usage};
use crate::{
    Outcome, Response,
    console::{
        api::Failure,
        call,
        frame::with_status,
        text::{self, Prose},
    },
    page::{self, Frame},
    records::{self, Filters, OUTCOMES, Options, Row},
    visit::Visit,
};

const PATH: &str = "/calls";
/// The most keys in the menu.
const KEYS_MAX: usize = 100;

#[derive(Template)]
#[template(path = "calls.html")]
struct List {
    frame: Frame,
    id: String,
    query: Filters,
    /// The stored name of the one key whose calls are listed, or empty.
    key: String,
    /// The stored names and the labels of the keys to choose from.
    keys: Vec<(String, String)>,
    /// Whether there is no failed call to show, which is no error.
    has_no_failure: bool,
    outcomes: Options,
    /// Why there is no list.
    problem: Prose,
    warnings: Vec<Prose>,
    rows: Vec<Row>,
    coverage: String,
    newest: Option<String>,
    older: Option<String>,
}

#[derive(Template)]
#[template(path = "call.html")]
struct Call {
    frame: Frame,
    id: String,
    tone: &'static str,
    verdict: &'static str,
    summary: Prose,
    advice: Prose,
    /// Such as which key has made it, or what the search may have missed.
    notes: Vec<Prose>,
    is_of_budget: bool,
    /// The page of its task.
    task: Option<String>,
    figures: Vec<(&'static str, String, String)>,
    miss: Option<call::Miss>,
    facts: Vec<(&'static str, String)>,
}

pub(crate) async fn show(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()? else { return visit.continue_with(&service::return_here(visit)) };
    let parameter = |name: &str| visit.parameter(name).unwrap_or_default().trim().to_owned();
    let id = records::pasted_id(&parameter("id"));
    let query = Filters::read(parameter);
    let wants_failure = id.is_empty() && parameter("last") == "failed";

    let explained = match id.as_str() {
        "" if wants_failure => Some(visit.logins.last_failed_call(&session).await),
        "" => None,
        id => Some(visit.logins.call(&session, id).await),
    };
    let found = match explained {
        Some(Ok(explanation)) => return Ok(one(visit, &explanation)),
        Some(Err(status)) => Err(status.into()),
        None => search(visit, &session, &query).await,
    };
    Ok(match found {
        Ok(answer) => page::show(visit, &List::of(visit, &session, query, &answer)),
        Err(failure) => {
            let has_no_failure = wants_failure && failure.code == Code::NotFound;
            let empty = List::of(visit, &session, query, &ReadAccessLogResponse::default());
            let page =
                page::show(visit, &List { id, has_no_failure, problem: text::sentence(&failure.message), ..empty });
            if has_no_failure { page } else { with_status(&failure, page) }
        }
    })
}

async fn search(visit: &Visit, session: &Arc<SessionEntry>, query: &Filters) -> Result<ReadAccessLogResponse, Failure> {
    let mut request = query.request(visit.logins.now_unix())?;
    request.filter.get_or_insert_default().key = usage::chosen_key(visit);
    Ok(visit.logins.calls(session, request).await?)
}

impl List {
    fn of(visit: &Visit, session: &SessionEntry, query: Filters, answer: &ReadAccessLogResponse) -> Self {
        let own = visit.logins.keys(session);
        let key = usage::chosen_key(visit);
        // A deleted key keeps its calls, so the menu has the chosen one in any case.
        let names = own.iter().filter_map(|key| Some(key.metadata.as_ref()?.name.as_str()));
        let names: BTreeSet<_> = names.take(KEYS_MAX).chain([key.as_str()]).filter(|name| !name.is_empty()).collect();

        let mut rows = Row::all(answer, visit.logins.now_unix());
        for row in rows.iter_mut().filter(|row| !row.key.is_empty()) {
            row.key = usage::key_label(&own, &row.key);
        }
        Self {
            frame: Frame::tab(visit, "My calls", PATH),
            keys: names.into_iter().map(|name| (name.to_owned(), usage::key_label(&own, name))).collect(),
            has_no_failure: false,
            id: String::new(),
            outcomes: Options::new(OUTCOMES, &query.outcome),
            problem: Prose::default(),
            warnings: answer.warnings.iter().map(|warning| text::sentence(warning)).collect(),
            rows,
            coverage: records::coverage(answer),
            newest: (!query.before.is_empty()).then(|| query.link(PATH, &key, "")),
            older: (!answer.cursor.is_empty()).then(|| query.link(PATH, &key, &answer.cursor)),
            key,
            query,
        }
    }
}

fn one(visit: &Visit, of: &Explanation) -> Response {
    let course = of.call.clone().unwrap_or_default();
    let (tone, verdict) = call::verdict(of, &course);
    let page = Call {
        frame: Frame::tab(visit, "Your call", PATH),
        id: of.decision_id.clone(),
        tone,
        verdict,
        summary: text::prose(&of.summary),
        advice: text::prose(&of.advice),
        notes: of.notes.iter().map(|note| text::sentence(note)).collect(),
        is_of_budget: of.cause() == Cause::Budget,
        task: of.task_ref.as_ref().map(|task| super::tasks::link(&task.uid)),
        figures: call::figures(of, &course),
        miss: call::Miss::of(&course),
        facts: call::facts(of, &course),
    };
    page::show(visit, &page)
}
