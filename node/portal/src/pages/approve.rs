//! A person approves the log-in of a command line: on the same machine, or by its device code.

use askama::Template;
use octelium_control::login::{Callback, DeviceRequest, Reason};

use super::{factors::prove_first, notice};
use crate::{
    Outcome, Response,
    flow::Flow,
    page::{self, Frame},
    visit::Visit,
    words,
};

#[derive(Template)]
#[template(path = "client.html")]
struct Client {
    frame: Frame,
    action: String,
}

#[derive(Template)]
#[template(path = "device.html")]
struct Device {
    frame: Frame,
    code: String,
    /// With the name of its program, once the code is known.
    request: Option<(DeviceRequest, String)>,
    own_address: String,
}

fn answered(visit: &Visit, is_approved: bool) -> Response {
    let (title, text) = match is_approved {
        true => ("Approved", "The program is logged in. You can close this page."),
        false => ("Denied", "The program was not logged in. You can close this page."),
    };
    notice::done(visit, title, text, ("Go to the portal", "/".to_owned()))
}

pub(crate) async fn show_client(visit: &mut Visit) -> Outcome {
    Callback::parse(&visit.flow.client)?;
    if visit.member()?.is_none() {
        return visit.continue_with(&visit.flow);
    }
    let frame = Frame::of(visit, "Log in the command line?");
    Ok(page::show(visit, &Client { frame, action: visit.flow.at("/callback/success/approval") }))
}

pub(crate) async fn answer_client(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()? else { return visit.continue_with(&visit.flow) };
    match visit.field("answer") == "approve" {
        true => Ok(visit.go_to(&visit.logins.approve_client(&session, &visit.flow.client).await?)),
        false => Ok(visit.go_to(&Callback::denial(&visit.flow.client)?)),
    }
}

fn device_page(visit: &Visit, code: String, request: Option<DeviceRequest>) -> Outcome {
    let frame = Frame::of(visit, if request.is_some() { "Log in this program?" } else { "Enter the code" });
    let request =
        request.map(|request| (words::program(&request.user_agent), request)).map(|(name, request)| (request, name));
    Ok(page::show(visit, &Device { frame, code, request, own_address: visit.request.client.ip.clone() }))
}

/// The code must be typed. In a link, it could be anybody's.
pub(crate) async fn show_device(visit: &mut Visit) -> Outcome {
    let needs_recent_proof = visit.parameter("recent").is_some();
    match visit.member()? {
        // The program's Session inherits the browser's proof.
        Some(session) if needs_recent_proof && !visit.has_recent_proof(&session) => prove_first(visit, "/device"),
        Some(_) => device_page(visit, String::new(), None),
        None => visit.continue_with(&Flow { needs_recent_proof, ..Flow::to("/device") }),
    }
}

pub(crate) async fn answer_device(visit: &mut Visit) -> Outcome {
    visit.flow = Flow::to("/device");
    let Some(session) = visit.member()? else { return visit.continue_with(&visit.flow) };
    let (code, answer) = (visit.field("code"), visit.field("answer"));
    let done = match answer.as_str() {
        "" => visit.logins.device_request(&session, &code).map(Some),
        _ => visit.logins.answer_device(&session, &code, answer == "approve").await.map(|()| None),
    };
    match done {
        Ok(None) => Ok(answered(visit, answer == "approve")),
        Ok(request) => device_page(visit, code, request),
        Err(refusal) if refusal.reason == Reason::WrongCode => {
            visit.refusal = Some(refusal);
            device_page(visit, code, None)
        }
        Err(refusal) => Err(refusal),
    }
}
