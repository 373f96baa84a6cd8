//! Codes of an authenticator app at the terminal: registering the app, and showing a code.

use std::io::{self, BufRead, IsTerminal, Read};

use anyhow::bail;
use octelium_api::{
    auth::{
        AuthenticateWithAuthenticatorRequest, ChallengeResponse, RegisterAuthenticatorBeginRequest,
        RegisterAuthenticatorFinishRequest, challenge_response,
        register_authenticator_begin_response::challenge_request::Type as Offer,
    },
    meta::ObjectReference,
};
use qrcode::{QrCode, render::unicode::Dense1x2};

use crate::{
    exit::{self, Exit},
    output::{self, plain},
    prompt,
    session::Cluster,
};

/// Fewer than the five wrong codes that end a Session.
const TRIES: usize = 3;
const LINE_BYTES_MAX: u64 = 256;
/// The letters and digits of a recovery code.
const RECOVERY_SIGNS: usize = 16;

pub fn reference(name: &str) -> Option<ObjectReference> {
    Some(ObjectReference { name: name.to_owned(), ..Default::default() })
}

/// Shows a new key for the Authenticator, and confirms it with a code.
///
/// # Errors
/// If the code is wrong, or the server refuses.
pub(crate) async fn register(cluster: &mut Cluster, name: &str) -> anyhow::Result<()> {
    let request = RegisterAuthenticatorBeginRequest { authenticator_ref: reference(name), pre_challenge: None };
    let begun = cluster.auth(async |auth| auth.register_authenticator_begin(request.clone()).await).await?;
    let Some(Offer::Totp(offer)) = begun.challenge_request.and_then(|challenge| challenge.r#type) else {
        bail!("the server offers no key for an authenticator app");
    };
    output::diagnostic(&instructions(&offer.url, io::stderr().is_terminal()));
    with_code(name, async |challenge_response| {
        let request = RegisterAuthenticatorFinishRequest { authenticator_ref: reference(name), challenge_response };
        cluster.auth(async |auth| auth.register_authenticator_finish(request.clone()).await).await.map(drop)
    })
    .await
}

/// Asks for a code. The Session goes on with the tokens that this gives.
///
/// # Errors
/// If the code is wrong, or the server refuses.
pub(crate) async fn show(cluster: &mut Cluster, name: &str) -> anyhow::Result<()> {
    with_code(name, async |challenge_response| {
        let request = AuthenticateWithAuthenticatorRequest { authenticator_ref: reference(name), challenge_response };
        let tokens = cluster.auth(async |auth| auth.authenticate_with_authenticator(request.clone()).await).await?;
        cluster.take(tokens).await
    })
    .await
}

fn instructions(url: &str, has_picture: bool) -> String {
    let key = url.split(['?', '&']).find_map(|pair| pair.strip_prefix("secret=")).unwrap_or(url);
    // Most terminals draw light on dark, and apps read both.
    let draw = |code: QrCode| code.render().dark_color(Dense1x2::Light).light_color(Dense1x2::Dark).build();
    match QrCode::new(url).ok().filter(|_| has_picture).map(draw) {
        Some(picture) => format!("{picture}\nScan this with your authenticator app, or enter the key:\n\n  {key}\n"),
        None => format!("Enter this key in your authenticator app:\n\n  {key}\n"),
    }
}

/// Sends a code. A person at a terminal may correct it.
async fn with_code(
    name: &str,
    mut send: impl AsyncFnMut(Option<ChallengeResponse>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut tries_left = if prompt::possible() { TRIES } else { 1 };
    loop {
        tries_left -= 1;
        let response = read(name)?;
        if !is_code(&response) {
            const EXPECTED: &str = "expected the digits that the Authenticator shows, or a recovery code";
            anyhow::ensure!(tries_left > 0, EXPECTED);
            output::warning(EXPECTED);
            continue;
        }
        let r#type = Some(challenge_response::Type::Totp(challenge_response::Totp { response }));
        match send(Some(ChallengeResponse { r#type })).await {
            Err(error) if tries_left > 0 && exit::of(&error) == Exit::Denied => output::warning(&format!("{error:#}")),
            sent => return sent,
        }
    }
}

/// What is typed, or a line of stdin, without the spaces and hyphens that group it.
fn read(name: &str) -> io::Result<String> {
    let mut line = String::new();
    if prompt::possible() {
        line = rpassword::prompt_password(format!("Code of Authenticator `{}`: ", plain(name)))?;
    } else {
        io::stdin().lock().take(LINE_BYTES_MAX).read_line(&mut line)?;
    }
    Ok(line.replace(|sign: char| sign.is_whitespace() || sign == '-', ""))
}

fn is_code(text: &str) -> bool {
    match text.len() {
        RECOVERY_SIGNS => text.bytes().all(|byte| byte.is_ascii_alphanumeric()),
        length => (1..RECOVERY_SIGNS).contains(&length) && text.bytes().all(|byte| byte.is_ascii_digit()),
    }
}
