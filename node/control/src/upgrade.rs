//! Holds back what release 0.2.0 doesn't know while it is a member. It would drop these fields from its state and its
//! snapshots, and then forward requests without their rules, or to an endpoint of weight 0.

use octelium_actors::login::is_offered;
use octelium_api::{
    Object, config,
    core::credential,
    core::service::spec::{
        Config,
        config::{
            Type,
            http::auth::{self, bearer, custom::value},
        },
    },
    llm, login, mcp,
};
use octelium_consensus::{Error, Replica, State, Write};
use tonic::Code;

use crate::rejection::Rejection;

const LOGIN: &str = "the log-in of people";

/// Refuses writes that use a newer feature, unless every member is known to have it.
pub(crate) async fn check_members(replica: &Replica, state: &State, writes: &[Write]) -> Result<(), Rejection> {
    let unconfirmed = |write: &Write| {
        let Write::Put { object, .. } = write else { return None };
        newer_feature(object).filter(|feature| *feature != LOGIN || !has_logins(state, object))
    };
    if let Some(feature) = writes.iter().find_map(unconfirmed)
        && let Err(Error::Members { reason }) = replica.check_upgraded().await
    {
        let message = format!("{reason}; upgrade all nodes before you use {feature}");
        return Err(Rejection::new(Code::FailedPrecondition, message));
    }
    Ok(())
}

/// Whether the members were asked about log-ins before. Log-ins write such resources, and must not wait for one that is away.
fn has_logins(state: &State, object: &Object) -> bool {
    let stored = state.get(object.kind(), object.uid());
    is_offered(state) || stored.is_some_and(|stored| newer_feature(&stored.object) == Some(LOGIN))
}

fn newer_feature(object: &Object) -> Option<&'static str> {
    match object {
        Object::ClusterConfig(config) => {
            let spec = config.spec.as_ref()?;
            let idles = spec.session.and_then(|session| session.human?.idle_timeout).is_some();
            let logs_in =
                idles || spec.device.is_some() || spec.authenticator.is_some() || spec.authentication.is_some();
            spec.acme.as_ref().map(|_| "`spec.acme`").or(logs_in.then_some(LOGIN))
        }
        Object::IdentityProvider(_) | Object::Device(_) | Object::Authenticator(_) => Some(LOGIN),
        Object::User(user) => user.spec.as_ref()?.authentication.as_ref().map(|_| LOGIN),
        Object::Credential(invitation) => {
            (invitation.spec.as_ref()?.r#type() == credential::spec::Type::Invitation).then_some(LOGIN)
        }
        Object::Service(service) => {
            let spec = service.spec.as_ref()?;
            let uses = [
                (llm::is_served(spec), "models"),
                (mcp::is_served(spec), "MCP"),
                (config::all(spec).any(|(_, config)| has_secret_eval(config)), "`fromSecretEval`"),
                (config::all(spec).any(|(_, config)| has_newer_credential(config)), "this kind of `auth`"),
                (!spec.hostnames.is_empty(), "`spec.hostnames`"),
                (spec.authentication.is_some() || login::has_identity_token(spec), LOGIN),
                (config::steers_traffic(spec), "`timeouts`, `weight`, `stickyTo` or `kubernetesService`"),
            ];
            uses.into_iter().find_map(|(is_used, feature)| is_used.then_some(feature))
        }
        _ => None,
    }
}

fn has_newer_credential(config: &Config) -> bool {
    let Some(Type::Http(http)) = &config.r#type else { return false };
    match http.auth.as_ref().and_then(|auth| auth.r#type.as_ref()) {
        Some(auth::Type::Sigv4(key)) => key.session_token.is_some(),
        Some(auth::Type::UserToken(_) | auth::Type::GoogleServiceAccount(_) | auth::Type::WorkloadIdentity(_)) => true,
        _ => false,
    }
}

fn has_secret_eval(config: &Config) -> bool {
    let Some(Type::Http(http)) = &config.r#type else { return false };
    match http.auth.as_ref().and_then(|auth| auth.r#type.as_ref()) {
        Some(auth::Type::Bearer(bearer)) => matches!(bearer.r#type, Some(bearer::Type::FromSecretEval(_))),
        Some(auth::Type::Custom(custom)) => {
            custom.value.as_ref().is_some_and(|value| matches!(value.r#type, Some(value::Type::FromSecretEval(_))))
        }
        _ => false,
    }
}
