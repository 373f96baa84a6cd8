//! A person's own calls, and why one of them failed.

use std::sync::Arc;

use askama::Template;
use octelium_actors::sessions::SessionEntry;
use octelium_api::control::{Explanation, ReadAccessLogResponse, explanation::Cause};

use crate::{
    Outcome, Response,
    console::{
        api::Failure,
        call,
        frame::with_status,
        text::{self, Prose},
    },
    flow::Flow,
    page::{self, Frame},
    records::{self, Filters, OUTCOMES, Options, Row},
    visit::Visit,
};

const PATH: &str = "/calls";

#[derive(Template)]
#[template(path = "calls.html")]
struct List {
    frame: Frame,
    id: String,
    query: Filters,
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
    is_of_budget: bool,
    /// The page of its task.
    task: Option<String>,
    figures: Vec<(&'static str, String, String)>,
    miss: Option<call::Miss>,
    facts: Vec<(&'static str, String)>,
}

pub(crate) async fn show(visit: &mut Visit) -> Outcome {
    let parameter = |name: &str| visit.parameter(name).unwrap_or_default().trim().to_owned();
    let (id, query) = (records::pasted_id(&parameter("id")), Filters::read(parameter));
    let Some(session) = visit.member()? else {
        return visit.continue_with(&Flow::to(&page::url(PATH, &[("id", &id)])));
    };
    let found = match id.as_str() {
        "" => search(visit, &session, &query).await,
        id => match visit.logins.call(&session, id).await {
            Ok(explanation) => return Ok(one(visit, &explanation)),
            Err(status) => Err(status.into()),
        },
    };
    Ok(match found {
        Ok(answer) => page::show(visit, &List::of(visit, query, &answer)),
        Err(failure) => {
            let empty = List::of(visit, query, &ReadAccessLogResponse::default());
            with_status(&failure, page::show(visit, &List { id, problem: text::sentence(&failure.message), ..empty }))
        }
    })
}

async fn search(visit: &Visit, session: &Arc<SessionEntry>, query: &Filters) -> Result<ReadAccessLogResponse, Failure> {
    let request = query.request(visit.logins.now_unix())?;
    Ok(visit.logins.calls(session, request).await?)
}

impl List {
    fn of(visit: &Visit, query: Filters, answer: &ReadAccessLogResponse) -> Self {
        Self {
            frame: Frame::tab(visit, "My calls", PATH),
            id: String::new(),
            outcomes: Options::new(OUTCOMES, &query.outcome),
            problem: Prose::default(),
            warnings: answer.warnings.iter().map(|warning| text::sentence(warning)).collect(),
            rows: Row::all(answer, visit.logins.now_unix()),
            coverage: records::coverage(answer),
            newest: (!query.before.is_empty()).then(|| query.link(PATH, "")),
            older: (!answer.cursor.is_empty()).then(|| query.link(PATH, &answer.cursor)),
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
        is_of_budget: of.cause() == Cause::Budget,
        task: of.task_ref.as_ref().map(|task| super::tasks::link(&task.uid)),
        figures: call::figures(of, &course),
        miss: call::Miss::of(&course),
        facts: call::facts(of, &course),
    };
    page::show(visit, &page)
}
