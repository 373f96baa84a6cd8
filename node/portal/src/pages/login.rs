//! `/login` knows the next step of every flow. All other steps return to it.

use askama::Template;
use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    control::TrialResult,
    core::session::status::{AuthenticatorAction, authentication::info::Aal},
    login::Assurance,
};
use octelium_control::login::{Begin, Challenge, Factor, Finished, ProviderResponse, Reason, Refusal};
use octelium_tokens::browser::{Handshake, origin_at};

use crate::{
    Outcome,
    flow::Flow,
    page::{self, Frame},
    visit::Visit,
};

/// After so many returns from a provider, the page waits for a click: something keeps the log-in from sticking.
const AUTOMATIC_TRIES: u8 = 3;

#[derive(Template)]
#[template(path = "login.html")]
struct Login {
    frame: Frame,
    /// The host that the person wants to open.
    host: Option<String>,
    /// Labels and URLs.
    providers: Vec<(String, String)>,
    is_automatic: bool,
    passkey: Option<Challenge>,
    action: String,
}

#[derive(Template)]
#[template(path = "trial.html")]
struct Trial {
    frame: Frame,
    result: TrialResult,
    claims: String,
}

fn handshake(visit: &Visit) -> Result<Option<Handshake>, Refusal> {
    let text = Some(&visit.flow.request).filter(|text| !text.is_empty());
    let open = |text: &String| {
        Handshake::open(&visit.logins.sealer(), text).ok_or_else(|| Reason::Invalid.because("`request` is damaged"))
    };
    text.map(open).transpose()
}

/// What the flow's destination asks of the Session.
fn needed(visit: &Visit, handshake: Option<&Handshake>) -> Assurance {
    let of_host = |host: &str| visit.logins.routes().route(host).map_or(Assurance::ANY, |route| route.assurance());
    match (handshake, &visit.browser.session) {
        (Some(Handshake { route: Some(at), .. }), _) => {
            visit.logins.routes().routed.get(&at.service).map_or(Assurance::ANY, |route| route.assurance())
        }
        (Some(handshake), _) => of_host(&handshake.host),
        (None, Some(session)) if visit.flow.needs_recent_proof => visit.logins.assurance_for_changes(session),
        (None, _) => of_host(&visit.flow.service),
    }
}

pub(crate) async fn show(visit: &mut Visit) -> Outcome {
    let handshake = handshake(visit)?;
    // A Service's host tells a blocked person why, at the URL that they opened.
    let session =
        if handshake.is_some() { visit.session().unwrap_or(visit.browser.session.clone()) } else { visit.session()? };
    let Some(session) = session else { return choose(visit, handshake) };
    let (needed, flow) = (needed(visit, handshake.as_ref()), &visit.flow);
    // It must still hold when the browser arrives, also by another node's clock.
    let meets = |needed: Assurance| {
        let soon = visit.logins.now_unix() + needed.age_max.map_or(0, |age| age / 4);
        let is_for_changes = handshake.is_none() && flow.needs_recent_proof;
        let is_met = if is_for_changes { Assurance::is_met_or_vouched } else { Assurance::is_met };
        session.status().is_some_and(|status| is_met(needed, status, soon))
    };
    let has_factor = visit.logins.factors(&session).iter().any(Factor::counts);
    let factor_page = |flow: &Flow| {
        Ok(page::redirect(&flow.at(if has_factor { "/authenticators/verify" } else { "/authenticators/add" })))
    };
    if !meets(needed) {
        let had_level = meets(Assurance { age_max: None, ..needed });
        // The provider was asked with `max_age` on this way, and asking again would change nothing.
        let is_undated = (1..u8::MAX).contains(&flow.tries)
            && !flow.needs_recent_proof
            && session.status().and_then(|status| status.proof.as_ref()?.vouched_at).is_some();
        return match needed.aal {
            Aal::Aal2 if has_factor || !had_level => factor_page(flow),
            Aal::Aal3 if !had_level => Err(Reason::LevelUnreachable.because("only a provider's `aalRules` give AAL3")),
            Aal::Aal1 if is_undated && has_factor => factor_page(flow),
            _ if is_undated => Err(Reason::LevelUnreachable.because(
                "the provider doesn't tell when the person logged in (`auth_time`), so only a second factor meets `maxAge`",
            )),
            _ => choose(visit, handshake),
        };
    }
    // The page for a first factor itself sends people here for a recent proof.
    if session.authenticator_action != AuthenticatorAction::Unset && (has_factor || !flow.needs_recent_proof) {
        return factor_page(flow);
    }
    Ok(page::redirect(&destination(visit, &session, handshake)))
}

/// Where the ticket goes, if the host that has asked is still there.
fn origin_of(visit: &Visit, Handshake { host, route, .. }: &Handshake) -> Option<String> {
    let routes = visit.logins.routes();
    let Some(at) = route else { return routes.route(host).map(|_| visit.logins.origin_of(host)) };
    let port = routes.ports.get(at.local_port)?;
    let login = routes.site(port, host).ok()?.login()?;
    (*login.routing.as_ref()?.owner == *at.owner).then(|| origin_at(host, port.port))
}

fn destination(visit: &Visit, session: &SessionEntry, handshake: Option<Handshake>) -> String {
    let (logins, flow, routes) = (&visit.logins, &visit.flow, visit.logins.routes());
    if let Some(handshake) = handshake
        && let Some(origin) = origin_of(visit, &handshake)
    {
        return format!("{origin}/.octelium/finish?ticket={}", logins.ticket(session, handshake, &flow.fragment));
    }
    if !flow.client.is_empty() {
        return Flow { client: flow.client.clone(), ..Flow::default() }.at("/callback/success/approval");
    }
    match flow.destination(&logins.origin(), Some(&routes)) {
        Some(url) if !flow.fragment.is_empty() && !url.contains('#') => format!("{url}#{}", flow.fragment),
        url => url.unwrap_or_else(|| "/".to_owned()),
    }
}

/// The page with the ways to log in.
fn choose(visit: &Visit, handshake: Option<Handshake>) -> Outcome {
    let (logins, flow) = (&visit.logins, &visit.flow);
    let link = |name: &str| format!("/login/start?provider={name}&{}", flow.query());
    let providers: Vec<_> = logins.choices().into_iter().map(|choice| (choice.label, link(&choice.name))).collect();
    let passkey = logins.has_passkey_login().then(|| logins.begin_passkey_login(&visit.browser).ok()).flatten();
    let is_wanted = flow.is_switch && flow.tries == 0 || !visit.has_logged_out();
    let title = if visit.browser.session.is_some() { "Confirm that it's you" } else { "Log in" };
    let page = Login {
        is_automatic: providers.len() == 1 && passkey.is_none() && is_wanted && flow.tries < AUTOMATIC_TRIES,
        frame: Frame::of(visit, title),
        host: handshake.map(|handshake| handshake.home.unwrap_or(handshake.host)),
        action: flow.at("/login/passkey"),
        providers,
        passkey,
    };
    Ok(page::show(visit, &page))
}

/// Sends the browser to a provider. A link, not a form: `form-action` would block the redirect.
pub(crate) async fn start(visit: &mut Visit) -> Outcome {
    let (provider, trial) = (visit.parameter("provider").unwrap_or_default(), visit.parameter("trial"));
    visit.provider =
        visit.logins.choices().into_iter().map(|choice| choice.name).find(|name| *name == provider).unwrap_or_default();
    // Half, so that the proof is good for a while.
    let age_max = needed(visit, handshake(visit)?.as_ref()).age_max.map(|age| age / 2);
    // A click begins the count anew.
    let flow =
        Flow { tries: if visit.flow.tries < AUTOMATIC_TRIES { visit.flow.tries } else { 0 }, ..visit.flow.clone() };
    let begin =
        Begin { provider: &provider, flow: &flow.query(), age_max, is_switch: flow.is_switch, trial: trial.as_deref() };
    Ok(page::redirect(&visit.logins.begin(&visit.browser, begin).await?))
}

pub(crate) async fn callback(visit: &mut Visit) -> Outcome {
    let attempt = visit.parameter("state").and_then(|state| visit.logins.attempt(&state));
    let attempt = attempt.ok_or_else(|| Reason::Invalid.because("the callback's `state` is missing or damaged"))?;
    (visit.flow, visit.provider) = (Flow::parse(&attempt.flow), attempt.provider.clone());
    visit.flow.tries = visit.flow.tries.saturating_add(1);
    let [code, issuer, error, description] =
        ["code", "iss", "error", "error_description"].map(|name| visit.parameter(name));
    let error = error.map(|error| format!("the provider says {error:?}: {:?}", description.unwrap_or_default()));
    let response = ProviderResponse { code: code.as_deref(), issuer: issuer.as_deref(), error };
    match visit.logins.finish(&visit.browser, &attempt, response).await {
        Ok(Finished::LoggedIn(logged_in)) => visit.log_in(logged_in),
        Ok(Finished::Trial(result, Some(callback))) => {
            return Ok(page::redirect(&callback.url("octelium_trial", &result)));
        }
        Ok(Finished::Trial(result, None)) => {
            let claims = serde_json::from_str::<serde_json::Value>(&result.claims).map(|claims| format!("{claims:#}"));
            let frame = Frame::plain(&visit.logins, "Trial log-in");
            return Ok(page::show(visit, &Trial { frame, claims: claims.unwrap_or_default(), result }));
        }
        // The back button repeats a callback, and tabs that open at once overwrite each other's nonce.
        Err(refusal)
            if refusal.reason == Reason::Expired
                || refusal.reason == Reason::CookiesBlocked
                    && (visit.flow.tries < AUTOMATIC_TRIES || visit.browser.session.is_some()) =>
        {
            visit.refusal = Some(refusal);
        }
        Err(refusal) => return Err(refusal),
    }
    visit.continue_with(&visit.flow)
}

pub(crate) async fn passkey(visit: &mut Visit) -> Outcome {
    let logged_in =
        visit.logins.log_in_by_passkey(&visit.browser, &visit.field("state"), &visit.field("response")).await?;
    visit.log_in(logged_in);
    visit.flow.fragment = Flow::parse(&String::from_utf8_lossy(&visit.request.body)).fragment;
    visit.continue_with(&visit.flow)
}
