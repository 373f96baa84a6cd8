//! The columns of each kind, and the cells of a resource.

use std::{
    collections::BTreeSet,
    net::IpAddr,
    time::{Duration, SystemTime},
};

use octelium_api::{
    Kind, Object, allow, compose::key, config::upstream_urls, container, core, edition::Edition, login, long_form,
    meta, name, notifier, role::Role,
};
use prost_types::Timestamp;

use crate::{
    budgets,
    config::Settings,
    keys, output,
    session::Cluster,
    time::{age, remaining, span},
};

const HTTPS_PORT: u16 = 443;

/// The columns of a kind's table. The first one is the name that `get` accepts.
pub fn of(kind: Kind, wide: bool) -> Vec<&'static str> {
    let usual: &[&str] = match kind {
        Kind::Service => &["Name", "Mode", "Access", "URL", "Age", "Callers", "Upstream"],
        Kind::User => &["Name", "Groups", "Type", "Age", "Email", "Disabled", "Linked To", "Locked", "Role"],
        Kind::Session => {
            &["Name", "User", "Type", "Expires In", "Age", "State", "Connected", "Provider", "AAL", "Device", "Locked"]
        }
        Kind::Credential => &[
            "Name",
            "User",
            "Age",
            "Type",
            "Expires In",
            "Token Ends In",
            "Old Key Ends In",
            "Last Used",
            "State",
            "Scope",
            "Grants",
            "Personal Name",
        ],
        Kind::Policy => &["Name", "Rules", "Age", "Disabled"],
        Kind::Device => &["Name", "User", "State", "Age", "OS Type", "Hostname", "Locked"],
        Kind::Authenticator => {
            &["Name", "User", "Type", "Age", "Registered", "State", "Uses", "Last Used", "Codes Left"]
        }
        Kind::IdentityProvider => &["Name", "Type", "Age", "Disabled", "Locked", "Issuer"],
        Kind::Budget => &budgets::COLUMNS,
        Kind::Notifier => &["Name", "Receiver", "Events", "Waiting", "Last Delivery", "Age", "Problem"],
        Kind::Region => &["Name", "Ingress Addresses", "Age"],
        Kind::Gateway => &["Name", "Region", "Node", "Age"],
        Kind::Namespace => &["Name", "Age", "Locked"],
        Kind::Group => &["Name", "Age", "Role"],
        Kind::Secret | Kind::Config | Kind::ClusterConfig => &["Name", "Age"],
    };
    let more: &[&str] = match kind {
        _ if !wide => &[],
        Kind::Service => &["Namespace", "Port", "Addresses", "TLS", "Display Name", "Labels", "UID"],
        _ => &["Display Name", "Labels", "UID"],
    };
    [usual, more].concat()
}

/// The cells of a resource, one for each column of [`of`].
pub fn cells(object: &Object, wide: bool, site: &Site, now: SystemTime) -> Vec<String> {
    let mut cells = usual_cells(object, site, now);
    if !wide {
        return cells;
    }
    if let Object::Service(service) = object {
        cells.extend(wide_service_cells(object.name(), service));
    }
    let metadata = object.metadata().cloned().unwrap_or_default();
    let labels: Vec<_> = metadata.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    cells.extend([metadata.display_name, labels.join(","), metadata.uid]);
    cells
}

/// The domain and port at which this program reaches the cluster. The URLs of Services are built from them.
#[derive(Debug, Clone)]
pub struct Site {
    /// The cluster's domain.
    pub domain: String,
    /// `(host, port)`
    pub address: (String, u16),
    /// What keys mean there.
    pub edition: Edition,
}

impl From<&Settings> for Site {
    fn from(settings: &Settings) -> Self {
        Self { domain: settings.domain.clone(), address: settings.address.clone(), edition: Edition::default() }
    }
}

impl Site {
    /// For the cells of these kinds.
    pub(crate) async fn of(cluster: &mut Cluster, kinds: &[Kind]) -> anyhow::Result<Self> {
        let mut site = Self::from(cluster.settings());
        if kinds.contains(&Kind::Credential) {
            site.edition = Box::pin(keys::edition(cluster)).await?;
        }
        Ok(site)
    }

    /// Prints a note if the port in URLs may exist on this machine only.
    pub fn note_port_forward(&self) {
        if self.may_be_port_forward() {
            let port = self.address.1;
            output::note(&format!(
                "URLs show the local port {port}; if it is a port-forward, callers use the cluster's public port instead"
            ));
        }
    }

    fn may_be_port_forward(&self) -> bool {
        let is_localhost = |host: &str| host == "localhost" || host.ends_with(".localhost");
        let (host, port) = &self.address;
        let is_loopback = is_localhost(host) || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        is_loopback && *port != HTTPS_PORT && !is_localhost(&self.domain)
    }

    /// The URL of the Service with this full name.
    pub fn url(&self, service: &str, is_public: bool) -> String {
        let hosts = name::hosts(service, &self.domain);
        let host = match name::split_service(service).1 {
            // All built-in Services are served at the host of the control API.
            name::API_NAMESPACE => format!("{}.{}", name::API_NAMESPACE, self.domain),
            _ if !is_public => hosts.private_fqdn,
            _ if hosts.primary.is_empty() => self.domain.clone(),
            _ => format!("{}.{}", hosts.primary, self.domain),
        };
        self.url_of(&host)
    }

    /// The Service's URL, followed by those of its `hostnames`.
    fn urls(&self, service: &str, spec: &octelium_api::core::service::Spec) -> String {
        if octelium_api::route::is_routed(spec) {
            return octelium_api::route::hosts(spec);
        }
        let more = spec.hostnames.iter().map(|host| self.url_of(host));
        [self.url(service, long_form::is_public(spec))].into_iter().chain(more).collect::<Vec<_>>().join(",")
    }

    fn url_of(&self, host: &str) -> String {
        match self.address.1 {
            HTTPS_PORT => format!("https://{host}"),
            port => format!("https://{host}:{port}"),
        }
    }
}

/// The Kubernetes object that a Service stands for, and why that answers 500.
fn route_summary(object: &Object) -> Option<String> {
    let owner = octelium_api::kubernetes::route_owner(object)?;
    let Some(error) = octelium_api::route::error(object) else { return Some(owner) };
    let extent = if octelium_api::route::is_closed(object) { "closed" } else { "partly closed" };
    Some(format!("{owner}, {extent}: {error}"))
}

/// The roles that a User or Group has itself.
fn roles(object: &Object) -> String {
    Vec::from_iter(Role::held_by(object).map(Role::name)).join(",")
}

fn usual_cells(object: &Object, site: &Site, now: SystemTime) -> Vec<String> {
    let name = object.name().to_owned();
    let age = age(object.metadata().and_then(|metadata| metadata.created_at.as_ref()), now);
    match object {
        Object::Service(service) => {
            let spec = service.spec.clone().unwrap_or_default();
            vec![
                name.strip_suffix(".default").unwrap_or(&name).to_owned(),
                word(long_form::mode(&spec).as_str_name(), "MODE_UNSET"),
                access(&spec).to_owned(),
                site.urls(&name, &spec),
                age,
                allow::callers(&spec),
                route_summary(object)
                    .or_else(|| container::summary(service).map(|summary| summary.text))
                    .unwrap_or_else(|| served_by(&spec)),
            ]
        }
        Object::User(user) => {
            let spec = user.spec.clone().unwrap_or_default();
            let r#type = word(spec.r#type().as_str_name(), "TYPE_UNKNOWN");
            let (mut groups, links) = (spec.groups, login::links(user));
            let given: BTreeSet<_> =
                links.iter().flat_map(|link| &link.groups).filter(|group| !groups.contains(group)).collect();
            groups.extend(given.into_iter().cloned());
            let providers: Vec<_> = links.iter().map(login::provider_of).collect();
            let disabled = yes(spec.is_disabled || login::is_deactivated(user));
            let locked = yes(user.status.as_ref().is_some_and(|status| status.is_locked));
            vec![name, groups.join(","), r#type, age, spec.email, disabled, providers.join(","), locked, roles(object)]
        }
        Object::Session(session) => {
            let spec = session.spec.clone().unwrap_or_default();
            let status = session.status.clone().unwrap_or_default();
            let mut r#type = word(status.r#type().as_str_name(), "TYPE_UNKNOWN");
            if status.is_browser {
                r#type.push_str(" (Browser)");
            }
            if let Some(client) = &status.oauth_client {
                r#type.push_str(&format!(" (OAuth: {})", client.name));
            }
            vec![
                name,
                reference_name(status.user_ref.as_ref()),
                r#type,
                remaining(spec.expires_at.as_ref(), now),
                age,
                word(spec.state().as_str_name(), "STATE_UNKNOWN"),
                yes(status.is_connected),
                reference_name(status.proof.as_ref().and_then(|proof| proof.identity_provider_ref.as_ref())),
                status.proof.as_ref().map(|proof| word(proof.aal().as_str_name(), "AAL_UNSET")).unwrap_or_default(),
                reference_name(status.device_ref.as_ref()),
                yes(status.is_locked),
            ]
        }
        Object::Credential(credential) => {
            let spec = credential.spec.clone().unwrap_or_default();
            let r#type = word(spec.r#type().as_str_name(), "TYPE_UNKNOWN");
            let expires = remaining(spec.expires_at.as_ref(), now);
            let token = token_cells(&spec, &credential.status.clone().unwrap_or_default(), now);
            let access = key::access(credential, site.edition);
            let access = access.map(|it| [key::scope_in_words(&it), key::services_in_words(&it.grants)]);
            let given = vec![key::given_name(credential).unwrap_or_default().to_owned()];
            [vec![name, spec.user, age, r#type, expires], token.into(), access.unwrap_or_default().into(), given]
                .concat()
        }
        Object::Policy(policy) => {
            let spec = policy.spec.clone().unwrap_or_default();
            vec![name, spec.rules.len().to_string(), age, yes(spec.is_disabled)]
        }
        Object::Device(device) => {
            let spec = device.spec.clone().unwrap_or_default();
            let status = device.status.clone().unwrap_or_default();
            let os = word(status.os_type().as_str_name(), "OS_TYPE_UNKNOWN");
            let state = word(spec.state().as_str_name(), "STATE_UNKNOWN");
            vec![name, reference_name(status.user_ref.as_ref()), state, age, os, status.hostname, yes(status.is_locked)]
        }
        Object::Authenticator(authenticator) => {
            let spec = authenticator.spec.clone().unwrap_or_default();
            let status = authenticator.status.clone().unwrap_or_default();
            let is_recovery = status.r#type() == core::authenticator::status::Type::Recovery;
            vec![
                name,
                reference_name(status.user_ref.as_ref()),
                word(status.r#type().as_str_name(), "TYPE_UNKNOWN"),
                age,
                yes(status.is_registered),
                word(spec.state().as_str_name(), "STATE_UNKNOWN"),
                status.successful_authentications.to_string(),
                status.last_used_at.map(|at| ago(at, now)).unwrap_or_default(),
                if is_recovery { status.codes_left.to_string() } else { String::new() },
            ]
        }
        Object::IdentityProvider(provider) => {
            let (spec, status) = (provider.spec.clone().unwrap_or_default(), provider.status.unwrap_or_default());
            let r#type = word(status.r#type().as_str_name(), "TYPE_UNKNOWN");
            vec![name, r#type, age, yes(spec.is_disabled), yes(status.is_locked), login::issuer(&spec).to_owned()]
        }
        Object::Budget(budget) => budgets::cells(name, budget),
        Object::Notifier(resource) => {
            let status = resource.status.clone().unwrap_or_default();
            let receiver = notifier::url_secret(resource).map_or(status.host, |secret| format!("secret/{secret}"));
            let types = resource.spec.iter().flat_map(|spec| spec.events()).map(|kind| kind.as_str_name());
            let events = Some(types.collect::<Vec<_>>().join(",")).filter(|list| !list.is_empty());
            let events = events.unwrap_or_else(|| "all".to_owned());
            let delivery = status.last_delivery_at.map_or_else(|| "never".to_owned(), |at| ago(at, now));
            vec![name, receiver, events, status.waiting.to_string(), delivery, age, status.last_error]
        }
        Object::Region(region) => {
            let addresses = region.status.as_ref().map(|status| status.ingress_addresses.join(","));
            vec![name, addresses.unwrap_or_default(), age]
        }
        Object::Gateway(gateway) => {
            let status = gateway.status.clone().unwrap_or_default();
            let (region, node) = (reference_name(status.region_ref.as_ref()), reference_name(status.node_ref.as_ref()));
            vec![name, region, node, age]
        }
        Object::Namespace(namespace) => vec![name, age, yes(namespace.status.as_ref().is_some_and(|it| it.is_locked))],
        Object::Group(_) => vec![name, age, roles(object)],
        Object::Secret(_) | Object::Config(_) | Object::ClusterConfig(_) => {
            vec![name, age]
        }
    }
}

/// When a Credential's token ends if that is before the Credential does, the same of a replaced key, a key's last use,
/// and what keeps the token from working.
fn token_cells(spec: &core::credential::Spec, status: &core::credential::Status, now: SystemTime) -> [String; 4] {
    let is_key = spec.r#type() == core::credential::spec::Type::ApiKey;
    let early_end = status.token_expires_at.filter(|end| spec.expires_at.is_none_or(|own| end.seconds < own.seconds));
    let now_unix = Timestamp::from(now).seconds;
    let old_end = status.replaced_token_expires_at.filter(|end| end.seconds > now_unix);
    let last_use = match status.last_used_at {
        Some(at) => ago(at, now),
        None if is_key => "never".to_owned(),
        None => String::new(),
    };
    let state = match () {
        () if status.is_locked => "locked",
        () if spec.is_disabled => "disabled",
        () if is_key && status.token_id.is_empty() => "no token",
        () => "",
    };
    [remaining(early_end.as_ref(), now), remaining(old_end.as_ref(), now), last_use, state.to_owned()]
}

/// Like `5m ago`.
pub fn ago(at: Timestamp, now: SystemTime) -> String {
    // The node's clock may be a little ahead of this one.
    let seconds = u64::try_from(Timestamp::from(now).seconds - at.seconds).unwrap_or(0);
    format!("{} ago", span(Duration::from_secs(seconds)))
}

fn wide_service_cells(name: &str, service: &core::Service) -> [String; 4] {
    let spec = service.spec.clone().unwrap_or_default();
    let status = service.status.clone().unwrap_or_default();
    let port = [status.port, spec.port].into_iter().find(|port| *port != 0);
    let addresses = status.addresses.into_iter().filter_map(|address| address.dual_stack_ip);
    let addresses: Vec<_> = addresses.flat_map(|ip| [ip.ipv4, ip.ipv6]).filter(|ip| !ip.is_empty()).collect();
    [
        name::split_service(name).1.to_owned(),
        port.map(|port| port.to_string()).unwrap_or_default(),
        addresses.join(","),
        yes(spec.is_tls),
    ]
}

fn access(spec: &core::service::Spec) -> &'static str {
    match spec {
        core::service::Spec { is_disabled: true, .. } => "disabled",
        core::service::Spec { route: Some(route), .. } if !route.error.is_empty() => "closed",
        core::service::Spec { is_anonymous: true, .. } => "anonymous",
        _ if long_form::routes::anonymous(spec).next().is_some() => "mixed",
        _ if long_form::is_public(spec) => "login",
        _ => "private",
    }
}

fn reference_name(reference: Option<&meta::ObjectReference>) -> String {
    reference.map(|reference| reference.name.clone()).unwrap_or_default()
}

/// An enumeration's value, or nothing where it is `unset`.
fn word(value: &str, unset: &str) -> String {
    if value == unset { String::new() } else { value.to_owned() }
}

fn yes(value: bool) -> String {
    if value { "True".to_owned() } else { String::new() }
}

/// The Users whose clients serve it, or else its upstreams.
fn served_by(spec: &core::service::Spec) -> String {
    let upstreams = spec.config.iter().flat_map(|config| upstream_urls(config, ""));
    let users: BTreeSet<_> = upstreams.map(|one| one.user).filter(|user| !user.is_empty()).collect();
    if !users.is_empty() {
        return users.iter().map(|user| format!("via {user}")).collect::<Vec<_>>().join(",");
    }

    let all = if spec.egress.is_empty() { long_form::upstream::urls(spec) } else { spec.egress.clone() };
    match all.as_slice() {
        [first, more @ ..] if !more.is_empty() => format!("{first} and {} more", more.len()),
        one => one.concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(domain: &str, host: &str, port: u16) -> Site {
        Site { domain: domain.to_owned(), address: (host.to_owned(), port), edition: Edition::default() }
    }

    #[test]
    fn rows_have_a_cell_for_each_column() {
        for kind in Kind::ALL {
            for wide in [false, true] {
                let cells = cells(&kind.decode(&[]).unwrap(), wide, &site("x.org", "10.0.0.1", 443), SystemTime::now());
                assert_eq!(cells.len(), of(*kind, wide).len(), "{kind}");
            }
        }
    }

    #[test]
    fn a_url_has_the_shortest_host_of_the_service() {
        for (service, is_public, url) in [
            ("api.default", true, "https://api.x.org"),
            ("api.prod", true, "https://api.prod.x.org"),
            ("default.prod", true, "https://prod.x.org"),
            ("default.default", true, "https://x.org"),
            ("api.prod", false, "https://api.prod.local.x.org"),
            ("default.octelium-api", true, "https://octelium-api.x.org"),
            ("auth.octelium-api", true, "https://octelium-api.x.org"),
        ] {
            assert_eq!(site("x.org", "10.0.0.1", 443).url(service, is_public), url);
        }
        assert_eq!(site("x.org", "10.0.0.1", 8443).url("api.default", true), "https://api.x.org:8443");
    }

    #[test]
    fn a_local_port_of_a_remote_domain_may_be_a_port_forward() {
        for (domain, host, port, expected) in [
            ("x.org", "127.0.0.1", 8443, true),
            ("x.org", "::1", 8443, true),
            ("x.org", "localhost", 8443, true),
            ("x.org", "127.0.0.1", 443, false),
            ("x.org", "10.0.0.1", 8443, false),
            ("octelium.localhost", "127.0.0.1", 8443, false),
        ] {
            assert_eq!(site(domain, host, port).may_be_port_forward(), expected, "{domain} {host}:{port}");
        }
    }

    #[test]
    fn a_browser_session_is_marked() {
        let session = core::Session {
            spec: Some(core::session::Spec {
                state: core::session::spec::State::Active.into(),
                expires_at: Some(Timestamp { seconds: 2_000, nanos: 0 }),
                ..Default::default()
            }),
            status: Some(core::session::Status {
                r#type: core::session::status::Type::Clientless.into(),
                is_browser: true,
                user_ref: Some(meta::ObjectReference { name: "ann".into(), ..Default::default() }),
                ..Default::default()
            }),
            ..Default::default()
        };
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_900);
        assert_eq!(
            cells(&session.into(), false, &site("x.org", "10.0.0.1", 443), now),
            ["", "ann", "CLIENTLESS (Browser)", "100s", "", "ACTIVE", "", "", "", "", ""]
        );
    }
}
