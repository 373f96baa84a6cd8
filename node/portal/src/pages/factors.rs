//! Second factors: showing one, adding one, and the list of them.

use askama::Template;
use base64::{Engine, engine::general_purpose::STANDARD};
use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    core::{
        authenticator::{spec::State, status::Type},
        session::status::AuthenticatorAction as Action,
    },
    login,
};
use octelium_control::login::{Challenge, Factor, Reason, TotpOffer};
use qrcode::{QrCode, render::svg};

use crate::{
    Outcome,
    flow::Flow,
    page::{self, Frame},
    visit::Visit,
    words,
};

const LIST: &str = "/authenticators";

#[derive(Template)]
#[template(path = "factors.html")]
struct List {
    frame: Frame,
    rows: Vec<Row>,
    has_factor: bool,
    /// How many recovery codes are unused.
    codes_left: Option<u32>,
    /// Whether the person would be asked to prove themselves first.
    needs_proof: bool,
}

struct Row {
    name: String,
    label: String,
    kind: &'static str,
    icon: &'static str,
    /// Whether the person couldn't log in without it.
    is_needed: bool,
    /// Why it can't be used, if it can't.
    note: &'static str,
    added: String,
    used: String,
}

#[derive(Template)]
#[template(path = "verify.html")]
struct Verify {
    frame: Frame,
    passkey: Option<Challenge>,
    has_app: bool,
    has_codes: bool,
    has_mistyped: bool,
    action: String,
    /// Where to post to go on without.
    skip: Option<String>,
}

#[derive(Template)]
#[template(path = "add.html")]
struct Add {
    frame: Frame,
    passkey: Option<Challenge>,
    totp: TotpOffer,
    /// A data URL.
    image: String,
    is_required: bool,
    has_pending: bool,
    has_mistyped: bool,
    action: String,
    skip: Option<String>,
}

#[derive(Template)]
#[template(path = "recovery.html")]
struct Recovery {
    frame: Frame,
    codes: Vec<String>,
    next: String,
}

fn skip_action(visit: &Visit, session: &SessionEntry) -> Option<String> {
    matches!(session.authenticator_action, Action::AuthenticationRecommended | Action::RegistrationRecommended)
        .then(|| visit.flow.at("/authenticators/skip"))
}

fn has_mistyped(visit: &Visit) -> bool {
    visit.refusal.as_ref().is_some_and(|refusal| refusal.reason == Reason::WrongCode)
}

/// Sends the person for a recent proof, and then back to `path`.
pub fn prove_first(visit: &Visit, path: &str) -> Outcome {
    visit.continue_with(&Flow { needs_recent_proof: true, ..Flow::to(path) })
}

pub(crate) async fn list(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()? else { return visit.continue_with(&Flow::to(LIST)) };
    let (factors, now) = (visit.logins.factors(&session), visit.logins.now_unix());
    let row = |factor: &Factor| {
        let (spec, status) =
            (factor.resource.spec.clone().unwrap_or_default(), factor.resource.status.clone().unwrap_or_default());
        let (kind, icon) =
            if factor.r#type() == Type::Fido { ("Passkey", "passkey") } else { ("Authenticator app", "phone") };
        let added = factor.resource.metadata.as_ref().and_then(|metadata| metadata.created_at);
        Row {
            name: factor.name().to_owned(),
            note: match spec.state() {
                State::Active => "",
                State::Rejected => "Rejected",
                _ => "Waiting for approval",
            },
            label: Some(factor.label()).filter(|label| !label.is_empty()).unwrap_or(kind).to_owned(),
            is_needed: visit.logins.is_only_way_in(&session, factor),
            added: words::when(added.map(|at| at.seconds), now),
            used: words::used(status.last_used_at.map(|at| at.seconds), now),
            kind,
            icon,
        }
    };
    let codes = factors.iter().find(|factor| factor.r#type() == Type::Recovery);
    let page = List {
        frame: Frame::tab(visit, "Security", LIST),
        rows: factors
            .iter()
            .filter(|factor| factor.is_registered() && factor.r#type() != Type::Recovery)
            .map(row)
            .collect(),
        has_factor: factors.iter().any(Factor::counts),
        codes_left: codes.and_then(|codes| codes.resource.status.as_ref()).map(|status| status.codes_left),
        needs_proof: !visit.has_recent_proof(&session),
    };
    Ok(page::show(visit, &page))
}

pub(crate) async fn ask(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.session()? else { return visit.continue_with(&visit.flow) };
    let factors = visit.logins.factors(&session);
    if !factors.iter().any(Factor::counts) {
        return visit.continue_with(&visit.flow);
    }
    let has = |r#type| factors.iter().any(|factor| factor.is_usable() && factor.r#type() == r#type);
    let page = Verify {
        frame: Frame::of(visit, "Confirm that it's you"),
        passkey: visit.logins.begin_showing_passkey(&session),
        has_app: has(Type::Totp),
        has_mistyped: has_mistyped(visit),
        has_codes: has(Type::Recovery),
        action: visit.flow.at("/authenticators/verify"),
        skip: skip_action(visit, &session),
    };
    Ok(page::show(visit, &page))
}

pub(crate) async fn verify(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.session()? else { return visit.continue_with(&visit.flow) };
    let shown = match visit.field("response").as_str() {
        "" => visit.logins.show_code(&session, &visit.field("code")).await,
        response => visit.logins.show_passkey(&session, &visit.field("state"), response).await,
    };
    match shown {
        Ok(()) => {
            visit.log_in(visit.logins.stepped_up(&session)?);
            visit.continue_with(&visit.flow)
        }
        Err(refusal)
            if matches!(refusal.reason, Reason::WrongCode | Reason::PasskeyInvalid | Reason::TooManyAttempts) =>
        {
            visit.refusal = Some(refusal);
            ask(visit).await
        }
        Err(refusal) => Err(refusal),
    }
}

pub(crate) async fn offer(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.session()? else { return visit.continue_with(&visit.flow) };
    let factors = visit.logins.factors(&session);
    let owes_one = login::is_owed(session.authenticator_action) && factors.iter().any(Factor::counts);
    if owes_one || !visit.has_recent_proof(&session) {
        return prove_first(visit, &visit.flow.at("/authenticators/add"));
    }
    let totp = visit.logins.offer_totp(&session, Some(&visit.field("state")));
    let image = QrCode::new(&totp.url).map(|code| code.render::<svg::Color<'_>>().build()).unwrap_or_default();
    let page = Add {
        frame: Frame::of(visit, "Add a second factor"),
        passkey: visit.logins.begin_adding_passkey(&session),
        image: format!("data:image/svg+xml;base64,{}", STANDARD.encode(image)),
        is_required: login::is_owed(session.authenticator_action) || !visit.flow.request.is_empty(),
        has_mistyped: has_mistyped(visit),
        has_pending: factors.iter().any(|factor| factor.is_registered() && !factor.is_usable()),
        action: visit.flow.at("/authenticators/add"),
        skip: skip_action(visit, &session),
        totp,
    };
    Ok(page::show(visit, &page))
}

pub(crate) async fn add(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.session()? else { return visit.continue_with(&visit.flow) };
    let [state, response, code, label] = ["state", "response", "code", "label"].map(|name| visit.field(name));
    let added = match response.is_empty() {
        true => visit.logins.add_totp(&session, &state, &code, &label).await,
        false => visit.logins.add_passkey(&session, &state, &response, &label).await,
    };
    if added.as_ref().is_ok_and(|registered| !registered.is_pending) {
        visit.log_in(visit.logins.stepped_up(&session)?);
    }
    match added {
        Ok(registered) if registered.recovery_codes.is_empty() => visit.continue_with(&visit.flow),
        Ok(registered) => recovery_page(visit, registered.recovery_codes, visit.flow.at("/login")),
        Err(refusal) if matches!(refusal.reason, Reason::WrongCode | Reason::PasskeyInvalid | Reason::ProofNeeded) => {
            visit.refusal = Some(refusal);
            offer(visit).await
        }
        Err(refusal) => Err(refusal),
    }
}

fn recovery_page(visit: &Visit, codes: Vec<String>, next: String) -> Outcome {
    Ok(page::show(visit, &Recovery { frame: Frame::of(visit, "Save your recovery codes"), codes, next }))
}

pub(crate) async fn skip(visit: &mut Visit) -> Outcome {
    if let Some(session) = visit.member()? {
        visit.logins.skip_factor(&session).await?;
    }
    visit.continue_with(&visit.flow)
}

pub(crate) async fn remove(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()?.filter(|session| visit.has_recent_proof(session)) else {
        return prove_first(visit, LIST);
    };
    visit.logins.remove_factor(&session, &visit.field("name")).await?;
    Ok(page::redirect(LIST))
}

pub(crate) async fn renew_recovery(visit: &mut Visit) -> Outcome {
    let Some(session) = visit.member()?.filter(|session| visit.has_recent_proof(session)) else {
        return prove_first(visit, LIST);
    };
    recovery_page(visit, visit.logins.new_recovery_codes(&session).await?, LIST.to_owned())
}
