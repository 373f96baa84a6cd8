//! `egress` is a short form of one named configuration for each host, and of rules that choose them by host. The list itself stays
//! in the long form, since it tells which hosts a request may name.

use std::time::Duration;

use super::{
    credential, routes,
    upstream::{self, Endpoints},
};
use crate::{
    config::DEFAULT,
    core::{
        condition,
        service::{
            Spec,
            spec::{
                Config, EgressOverride,
                config::{
                    Http, Type,
                    http::{
                        Auth, Header,
                        header::{AuthorizationMode, ForwardedMode},
                    },
                },
            },
        },
    },
    duration,
};

/// The request header that names the host.
pub const HEADER: &str = "x-octelium-egress";
/// The most that a Service can have.
pub const HOSTS_MAX: usize = 64;

const CONFIG_PREFIX: &str = "egress-";
/// A git server may unpack a whole push before it answers, and a registry may first fetch the package.
const RESPONSE_HEAD_TIMEOUT: Duration = Duration::from_secs(600);
/// It holds for WebSockets too, so it is no shorter than their default.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);

/// The entry of `egressOverrides` for a host, with its position.
pub(crate) fn override_of<'s>(written: &'s Spec, host: &str) -> Option<(usize, &'s EgressOverride)> {
    written.egress_overrides.iter().enumerate().find(|(_, entry)| entry.host == host)
}

/// The position in `egress` of the host that the configuration of this name stands for.
pub fn position_of(config: &str) -> Option<usize> {
    config.strip_prefix(CONFIG_PREFIX)?.parse().ok()
}

/// Whether a host gets the Service's own credential.
pub fn inherits_credential(written: &Spec, host: &str) -> bool {
    override_of(written, host).is_none_or(|(_, entry)| !entry.without_upstream_auth && entry.upstream_auth.is_none())
}

/// Adds the defaults, configurations and rules to `long`. Its default configuration has no upstream, so no other host is served.
pub(super) fn expand(written: &Spec, long: &mut Spec) {
    let Some(http) = upstream::http_of(long.config.get_or_insert_default()) else { return };
    set_defaults(http);
    // A child can't remove what it inherits, and would mix its own credential with its parent's.
    let shared_auth = http.auth.take();

    let dynamic = long.dynamic_config.get_or_insert_default();
    for (index, host) in written.egress.iter().enumerate().take(HOSTS_MAX) {
        let name = format!("{CONFIG_PREFIX}{index}");
        // A string of JSON is one of CEL.
        let is_for_host = format!("ctx.request.http.host == {}", serde_json::Value::from(host.as_str()));
        dynamic.rules.push(routes::choose(&name, condition::Type::Match(is_for_host)));
        dynamic.configs.push(Config { name, ..config(written, host, shared_auth.as_ref()) });
    }
    long.egress_overrides.clear();
}

fn set_defaults(http: &mut Http) {
    let header = http.header.get_or_insert_default();
    if header.forwarded_mode == 0 {
        header.set_forwarded_mode(ForwardedMode::Drop);
    }
    // With a credential of its own, a caller could act for another account at the same host.
    if header.authorization_mode == 0 {
        header.set_authorization_mode(AuthorizationMode::Delete);
    }

    let timeouts = http.timeouts.get_or_insert_default();
    timeouts.response_head.get_or_insert(duration::from_std(RESPONSE_HEAD_TIMEOUT));
    timeouts.idle.get_or_insert(duration::from_std(IDLE_TIMEOUT));
}

fn config(written: &Spec, host: &str, shared_auth: Option<&Auth>) -> Config {
    let entry = override_of(written, host).map(|(_, entry)| entry);
    let auth = match inherits_credential(written, host) {
        true => shared_auth.cloned(),
        false => entry.and_then(|entry| entry.upstream_auth.clone()).map(credential::block),
    };
    let mirrors = match entry {
        Some(entry) if !entry.upstream.is_empty() => {
            Endpoints::with_equal_shares(std::slice::from_ref(&entry.upstream))
        }
        _ => Endpoints::of(written),
    };

    // Only a mirror has addresses that callers don't know.
    let header = mirrors.urls.is_empty().then(|| Header { keep_upstream_addresses: true, ..Header::default() });
    let http = Http { auth, header, ..Http::default() };
    let mut config = Config { parent: DEFAULT.to_owned(), r#type: Some(Type::Http(http)), ..Config::default() };
    match mirrors.urls {
        [] => upstream::set(&mut config, Endpoints::with_equal_shares(&[format!("https://{host}")])),
        _ => upstream::mount(&mut config, "", mirrors),
    }
    config
}

/// The written field from which a path in a host's configuration stems.
pub(super) fn written_path(written: &Spec, path: &str) -> Option<String> {
    let (index, rest) = super::added_config(written, path)?;
    let host = written.egress.get(index)?;
    let url_member = upstream::written_member(rest, Endpoints::of(written));

    if let Some((position, entry)) = override_of(written, host) {
        let own_url = url_member.clone().filter(|_| !entry.upstream.is_empty());
        let own_auth = credential::written_member(rest).filter(|_| entry.upstream_auth.is_some());
        if let Some(member) = own_url.or(own_auth) {
            return Some(format!("spec.egressOverrides[{position}]{member}"));
        }
    }
    Some(match url_member {
        Some(member) if !upstream::of(written).is_empty() => format!("spec{member}"),
        None if !matches!(rest, "" | ".name" | ".upstream") => format!("spec.config{rest}"),
        _ => format!("spec.egress[{index}]"),
    })
}
