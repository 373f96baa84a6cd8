//! The features that 0.3.0 added, which have no levels in the schema. This list is closed.

use octelium_actors::login::is_offered;
use octelium_api::{
    Kind, Object, config, container,
    core::{
        cluster_config::spec::telemetry::{Receiver, receiver::Signal},
        credential,
        service::{
            Spec,
            spec::{
                Config,
                config::{
                    Type,
                    http::{
                        auth::{self, bearer, custom::value},
                        plugin::{self, rate_limit::Mode},
                    },
                },
                dynamic_config::rule,
            },
        },
    },
    llm, login, mcp,
};
use octelium_consensus::State;

const LOGIN: &str = "the log-in of people";

/// One of those features, if the resource uses it and the members weren't asked about it before.
pub(super) fn feature(state: &State, object: &Object) -> Option<&'static str> {
    let feature = newer_feature(object).filter(|feature| !is_in_use(state, object, feature));
    feature.or_else(|| adds_shadow(state, object).then_some("`isShadow`"))
}

/// Whether the members were asked about it before. Log-ins and controllers write such resources, and must not wait for a
/// member that is away.
fn is_in_use(state: &State, object: &Object, feature: &str) -> bool {
    let stored = state.get(object.kind(), object.uid());
    feature == LOGIN && is_offered(state) || stored.is_some_and(|stored| newer_feature(&stored.object) == Some(feature))
}

/// An older node would enforce a shadow. Log-ins write Users and Credentials, and Sessions with a Credential's rules, and must
/// not wait for a member that is away: it was asked when these got their shadows.
fn adds_shadow(state: &State, object: &Object) -> bool {
    let has_some = |kind, uid: &str| state.get(kind, uid).is_some_and(|stored| has_shadow(&stored.object));
    let is_known = || match object {
        Object::Policy(_) | Object::Service(_) => false,
        Object::Session(_) if object.owners().any(|uid| has_some(Kind::Credential, uid)) => true,
        _ => has_some(object.kind(), object.uid()),
    };
    has_shadow(object) && !is_known()
}

fn has_shadow(object: &Object) -> bool {
    super::policies_in(object).any(|policy| policy.rules.iter().any(|rule| rule.is_shadow))
        || matches!(object, Object::Service(service) if service.spec.as_ref().is_some_and(has_shadow_plugin))
}

/// Models and MCP servers are held back as a whole.
fn has_shadow_plugin(spec: &Spec) -> bool {
    let is_written = |config: &Config| matches!(&config.r#type, Some(Type::Http(http)) if http.plugins.iter().any(|plugin| plugin.is_shadow));
    let mut rules = spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.rules);
    config::all(spec).any(|(_, config)| is_written(config))
        || rules.any(|rule| {
            matches!(&rule.r#type, Some(rule::Type::Eval(text) | rule::Type::Opa(text)) if text.contains("isShadow"))
        })
}

fn newer_feature(object: &Object) -> Option<&'static str> {
    match object {
        Object::ClusterConfig(config) => {
            let spec = config.spec.as_ref()?;
            let idles = spec.session.and_then(|session| session.human?.idle_timeout).is_some();
            let logs_in =
                idles || spec.device.is_some() || spec.authenticator.is_some() || spec.authentication.is_some();
            let mut receivers = spec.telemetry.iter().flat_map(|telemetry| &telemetry.receivers);
            first([
                (spec.acme.is_some(), "`spec.acme`"),
                (receivers.any(is_newer_receiver), "`temporality` or the signals `AUDIT` and `NODE_LOGS`"),
                (logs_in, LOGIN),
            ])
        }
        Object::IdentityProvider(_) | Object::Device(_) | Object::Authenticator(_) => Some(LOGIN),
        Object::User(user) => user.spec.as_ref()?.authentication.as_ref().map(|_| LOGIN),
        Object::Credential(credential) => match credential.spec.as_ref()?.r#type() {
            credential::spec::Type::Invitation => Some(LOGIN),
            credential::spec::Type::ApiKey => Some("API keys"),
            _ => None,
        },
        Object::Service(service) => {
            let spec = service.spec.as_ref()?;
            first([
                (llm::is_served(spec), "models"),
                (mcp::is_served(spec), "MCP"),
                (config::all(spec).any(|(_, config)| has_secret_eval(config)), "`fromSecretEval`"),
                (config::all(spec).any(|(_, config)| has_newer_credential(config)), "this kind of `auth`"),
                (!spec.hostnames.is_empty(), "`spec.hostnames`"),
                (spec.authentication.is_some() || login::has_identity_token(spec), LOGIN),
                (config::steers_traffic(spec), "`timeouts`, `weight`, `stickyTo` or `kubernetesService`"),
                (config::all(spec).any(|(_, config)| has_smooth_limit(config)), "`mode: SMOOTH`"),
                (config::all(spec).any(|(_, config)| places_container(config)), "the new fields of `container`"),
            ])
        }
        _ => None,
    }
}

fn first<const N: usize>(uses: [(bool, &'static str); N]) -> Option<&'static str> {
    uses.into_iter().find_map(|(is_used, feature)| is_used.then_some(feature))
}

fn is_newer_receiver(receiver: &Receiver) -> bool {
    receiver.temporality != 0 || receiver.signals().any(|signal| matches!(signal, Signal::Audit | Signal::NodeLogs))
}

fn has_smooth_limit(config: &Config) -> bool {
    let Some(Type::Http(http)) = &config.r#type else { return false };
    let mut types = http.plugins.iter().filter_map(|plugin| plugin.r#type.as_ref());
    types.any(|it| matches!(it, plugin::Type::RateLimit(limit) if limit.mode() == Mode::Smooth))
}

fn places_container(config: &Config) -> bool {
    container::of_upstream(config).is_some_and(|container| {
        container.resource_request.is_some()
            || !container.node_selector.is_empty()
            || !container.tolerations.is_empty()
            || !container.service_account_name.is_empty()
            || !container.image_pull_secrets.is_empty()
    })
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

#[cfg(test)]
mod tests {
    use octelium_api::manifest;
    use serde_json::json;

    use super::*;

    #[test]
    fn small_additions_are_held_back_too() {
        let receiver = |more| json!({ "telemetry": { "receivers": [more] } });
        let limit = |mode| json!({ "config": { "http": { "plugins": [{ "rateLimit": { "mode": mode } }] } } });
        let container = |more| json!({ "config": { "upstream": { "container": more } } });
        for (kind, older, newer) in [
            (Kind::Credential, json!({ "type": "ACCESS_TOKEN" }), json!({ "type": "API_KEY" })),
            (Kind::ClusterConfig, receiver(json!({ "signals": ["LOGS"] })), receiver(json!({ "signals": ["AUDIT"] }))),
            (Kind::ClusterConfig, receiver(json!({})), receiver(json!({ "temporality": "DELTA" }))),
            (Kind::Service, limit("LOCAL"), limit("SMOOTH")),
            (Kind::Service, container(json!({ "port": 80 })), container(json!({ "serviceAccountName": "a" }))),
        ] {
            for (spec, is_newer) in [(older, false), (newer, true)] {
                let document = json!({ "kind": kind.name(), "metadata": { "name": "default" }, "spec": spec });
                let object = manifest::from_json(kind, &document).unwrap();
                assert_eq!(newer_feature(&object).is_some(), is_newer, "{document}");
            }
        }
    }

    #[test]
    fn a_shadow_is_found_wherever_it_can_stand() {
        for is_shadow in [false, true] {
            let rules = json!({ "rules": [{ "effect": "ALLOW", "isShadow": is_shadow }] });
            let inline = json!({ "authorization": { "inlinePolicies": [{ "spec": rules }] } });
            let http = json!({ "http": { "plugins": [{ "isShadow": is_shadow }] } });
            let made = if is_shadow { "{'http': {'plugins': [{'isShadow': true}]}}" } else { "{}" };
            let own = [
                (Kind::Policy, rules),
                (Kind::Service, json!({ "config": http })),
                (Kind::Service, json!({ "dynamicConfig": { "configs": [http] } })),
                (Kind::Service, json!({ "dynamicConfig": { "rules": [{ "eval": made }] } })),
            ];
            let of_callers = [Kind::User, Kind::Group, Kind::Credential, Kind::Session, Kind::Device];
            let owners = of_callers.into_iter().chain([Kind::Service, Kind::Namespace, Kind::ClusterConfig]);
            for (kind, spec) in own.into_iter().chain(owners.map(|kind| (kind, inline.clone()))) {
                let document = json!({ "kind": kind.name(), "metadata": { "name": "default" }, "spec": spec });
                let object = manifest::from_json(kind, &document).unwrap();
                assert_eq!(adds_shadow(&State::default(), &object), is_shadow, "{document}");
            }
        }
    }
}
