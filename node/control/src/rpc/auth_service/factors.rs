//! The calls by which a command line manages and shows its User's TOTP Authenticators. Passkeys need the portal.

use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    auth::{
        self as api, Authenticator, ChallengeResponse, SessionToken,
        authenticate_authenticator_begin_response::{self as begun, challenge_request},
        challenge_response, register_authenticator_begin_response as offered,
    },
    core::{self, authenticator::status::Type},
    login,
    meta::{DeleteOptions, GetOptions, ListResponseMeta, Metadata, ObjectReference, OperationResult},
};
use tonic::Status;

use crate::identity::{
    auth::answer,
    login::{Factor, Holder, Logins},
};

const API_VERSION: &str = "auth/v1";

fn shown(authenticator: &core::Authenticator) -> Authenticator {
    let (all, status) =
        (authenticator.metadata.clone().unwrap_or_default(), authenticator.status.clone().unwrap_or_default());
    Authenticator {
        api_version: API_VERSION.to_owned(),
        kind: "Authenticator".to_owned(),
        metadata: Some(Metadata { uid: all.uid, name: all.name, created_at: all.created_at, ..Metadata::default() }),
        spec: Some(api::authenticator::Spec {
            display_name: authenticator.spec.clone().unwrap_or_default().display_name,
        }),
        status: Some(api::authenticator::Status {
            is_registered: status.is_registered,
            r#type: status.r#type,
            description: status.description,
        }),
    }
}

/// This API has no type for recovery codes.
fn own(logins: &Logins, session: &SessionEntry) -> impl Iterator<Item = Factor> + use<> {
    logins.factors(session).into_iter().filter(|factor| factor.r#type() != Type::Recovery)
}

fn find(logins: &Logins, session: &SessionEntry, uid: &str, name: &str) -> Result<Factor, Status> {
    let is_it =
        |factor: &Factor| if name.is_empty() { factor.stored.object.uid() == uid } else { factor.name() == name };
    own(logins, session).find(is_it).ok_or_else(|| Status::not_found("you have no such Authenticator"))
}

fn find_totp(logins: &Logins, session: &SessionEntry, reference: Option<ObjectReference>) -> Result<Factor, Status> {
    let reference = reference.unwrap_or_default();
    let factor = find(logins, session, &reference.uid, &reference.name)?;
    if factor.r#type() == Type::Totp { Ok(factor) } else { Err(needs_browser(logins)) }
}

fn needs_browser(logins: &Logins) -> Status {
    Status::permission_denied(format!(
        "only TOTP works here; passkeys need a browser: {}/authenticators",
        logins.origin()
    ))
}

fn code(response: Option<ChallengeResponse>) -> Result<String, Status> {
    match response.and_then(|response| response.r#type) {
        Some(challenge_response::Type::Totp(totp)) => Ok(totp.response),
        _ => Err(Status::invalid_argument("challengeResponse: needs `totp`")),
    }
}

pub async fn get(logins: &Logins, session: &SessionEntry, options: GetOptions) -> Result<Authenticator, Status> {
    Ok(shown(&find(logins, session, &options.uid, &options.name)?.resource))
}

/// All of them fit into the first page.
pub async fn list(
    logins: &Logins,
    session: &SessionEntry,
    options: api::ListAuthenticatorOptions,
) -> Result<api::AuthenticatorList, Status> {
    let all: Vec<_> = own(logins, session).map(|factor| shown(&factor.resource)).collect();
    let total_count = u32::try_from(all.len()).unwrap_or_default();
    Ok(api::AuthenticatorList {
        api_version: API_VERSION.to_owned(),
        kind: "AuthenticatorList".to_owned(),
        items: if options.page == 0 { all } else { Vec::new() },
        list_response_meta: Some(ListResponseMeta { page: options.page, total_count, ..ListResponseMeta::default() }),
    })
}

pub async fn create(
    logins: &Logins,
    session: &SessionEntry,
    request: api::CreateAuthenticatorRequest,
) -> Result<Authenticator, Status> {
    match request.r#type() {
        api::authenticator::status::Type::Totp => {}
        api::authenticator::status::Type::Fido => return Err(needs_browser(logins)),
        api::authenticator::status::Type::Tpm => return Err(Status::unimplemented("TPMs are not supported; use TOTP")),
        api::authenticator::status::Type::Unknown => return Err(Status::invalid_argument("type: missing")),
    }
    let done = logins.change(|plan| {
        let holder = Holder::read(plan, session)?.recent(plan.now())?;
        let authenticator = holder.new_authenticator(plan, Type::Totp, &request.display_name)?;
        plan.make(authenticator.clone());
        Ok(authenticator)
    });
    Ok(shown(&done.await?.value))
}

pub async fn update(logins: &Logins, session: &SessionEntry, new: Authenticator) -> Result<Authenticator, Status> {
    let Metadata { uid, name, .. } = new.metadata.unwrap_or_default();
    let factor = find(logins, session, &uid, &name)?;
    logins.rename_factor(session, factor.name(), &new.spec.unwrap_or_default().display_name).await?;
    get(logins, session, GetOptions { uid, name }).await
}

pub async fn delete(
    logins: &Logins,
    session: &SessionEntry,
    options: DeleteOptions,
) -> Result<OperationResult, Status> {
    logins.remove_factor(session, find(logins, session, &options.uid, &options.name)?.name()).await?;
    Ok(OperationResult {})
}

pub async fn begin_registration(
    logins: &Logins,
    session: &SessionEntry,
    request: api::RegisterAuthenticatorBeginRequest,
) -> Result<api::RegisterAuthenticatorBeginResponse, Status> {
    let url = logins.begin_totp(session, find_totp(logins, session, request.authenticator_ref)?.name()).await?;
    let r#type = Some(offered::challenge_request::Type::Totp(offered::challenge_request::Totp { url }));
    Ok(api::RegisterAuthenticatorBeginResponse { challenge_request: Some(offered::ChallengeRequest { r#type }) })
}

pub async fn finish_registration(
    logins: &Logins,
    session: &SessionEntry,
    request: api::RegisterAuthenticatorFinishRequest,
) -> Result<api::RegisterAuthenticatorFinishResponse, Status> {
    let factor = find_totp(logins, session, request.authenticator_ref)?;
    logins.finish_totp(session, factor.name(), &code(request.challenge_response)?).await?;
    Ok(api::RegisterAuthenticatorFinishResponse {})
}

/// The official client prompts whenever there is a main one, so there is one only while a factor is owed.
pub async fn available(
    logins: &Logins,
    session: &SessionEntry,
    _: api::GetAvailableAuthenticatorRequest,
) -> Result<api::GetAvailableAuthenticatorResponse, Status> {
    let usable = own(logins, session).filter(|factor| factor.is_usable() && factor.r#type() == Type::Totp);
    let available_authenticators: Vec<_> = usable.map(|factor| shown(&factor.resource)).collect();
    let main_authenticator =
        available_authenticators.first().filter(|_| login::is_owed(session.authenticator_action)).cloned();
    Ok(api::GetAvailableAuthenticatorResponse { main_authenticator, available_authenticators })
}

pub async fn begin(
    logins: &Logins,
    session: &SessionEntry,
    request: api::AuthenticateAuthenticatorBeginRequest,
) -> Result<api::AuthenticateAuthenticatorBeginResponse, Status> {
    if !find_totp(logins, session, request.authenticator_ref)?.is_usable() {
        return Err(Status::permission_denied("the Authenticator isn't registered, or isn't approved"));
    }
    let r#type = Some(challenge_request::Type::Totp(challenge_request::Totp {}));
    Ok(api::AuthenticateAuthenticatorBeginResponse { challenge_request: Some(begun::ChallengeRequest { r#type }) })
}

pub async fn authenticate(
    logins: &Logins,
    session: &SessionEntry,
    request: api::AuthenticateWithAuthenticatorRequest,
) -> Result<SessionToken, Status> {
    let factor = find_totp(logins, session, request.authenticator_ref)?;
    let tokens = logins.try_code(session, &code(request.challenge_response)?, Some(factor.name())).await?;
    Ok(answer(tokens)?.into_inner())
}
