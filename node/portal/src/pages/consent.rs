//! A person approves an OAuth client, such as an IDE, for one Service.

use askama::Template;
use http::Method;
use octelium_control::oauth2::{Authorization, Consent, Declined, Question, ServiceChoice};

use crate::{
    Outcome, Response,
    flow::Flow,
    page::{self, Frame},
    visit::Visit,
    words,
};

#[derive(Template)]
#[template(path = "consent.html")]
struct Page {
    frame: Frame,
    consent: Consent,
    service: String,
    /// That of the Service.
    host: String,
    redirect_host: String,
    is_local: bool,
    app_uri: Option<String>,
    action: String,
}

#[derive(Template)]
#[template(path = "consent_service.html")]
struct ServicePage {
    frame: Frame,
    choices: Vec<ServiceChoice>,
}

fn choose_service(visit: &Visit, choices: Vec<ServiceChoice>) -> Response {
    match choices.as_slice() {
        [only] => page::redirect(&format!("/oauth2/authorize?{}", only.query)),
        _ => page::show(visit, &ServicePage { frame: Frame::of(visit, "Which Service is it for?"), choices }),
    }
}

/// Shows the question, or takes the answer.
pub(crate) async fn ask(visit: &mut Visit) -> Outcome {
    // The query is the client's, whatever names it has.
    visit.flow = Flow::default();
    let request = Authorization::parse(&visit.request.query)?;
    let action = format!("/oauth2/authorize?{}", request.query);
    visit.flow = Flow { service: request.host(), ..Flow::to(&action) };
    // The tokens should be good for a while. `/login` asks for more than this, so the two can't send a browser in circles.
    let needed = visit.logins.assurance_for(&request);
    let soon = visit.logins.now_unix() + needed.age_max.map_or(0, |age| age / 8);
    let session = visit.member()?.filter(|session| session.status().is_some_and(|status| needed.is_met(status, soon)));
    let Some(session) = session else { return visit.continue_with(&visit.flow) };
    if visit.request.method == Method::POST {
        let is_approved = visit.field("answer") == "approve";
        let back = visit.logins.answer_consent(&session, &request, &visit.field("consent"), is_approved);
        return Ok(visit.go_to(&back.unwrap_or(action)));
    }
    let consent = match visit.logins.consent(&session, &request).await {
        Ok(Question::Consent(consent)) => consent,
        Ok(Question::Service(choices)) => return Ok(choose_service(visit, choices)),
        Err(Declined { refusal, back: None }) => return Err(refusal),
        Err(Declined { refusal, back: Some(back) }) => {
            visit.refusal = Some(refusal);
            return Ok(page::redirect(&back));
        }
    };
    let page = Page {
        frame: Frame::of(visit, "Let this program act as you?"),
        service: words::service(&consent.service).to_owned(),
        host: request.host(),
        redirect_host: request.redirect.host(),
        is_local: request.redirect.is_local(),
        app_uri: request.redirect.app_uri(),
        consent,
        action,
    };
    Ok(page::show(visit, &page))
}
