//! `notAfter` closes a receiver to marked callers, whichever configuration leads there.

use std::{borrow::Cow, collections::BTreeSet};

use url::Url;

use crate::{
    config,
    core::service::{
        Spec,
        spec::{
            Config,
            config::{Type, http::Auth},
        },
    },
    guard,
};

/// Where a configuration sends its requests.
pub struct Receiver {
    /// The name of the configuration.
    pub name: String,
    /// The marks to which it is closed.
    pub not_after: Vec<String>,
    urls: Vec<Url>,
    auth: Option<Auth>,
}

impl Receiver {
    fn of(config: Config) -> Self {
        let urls = config::upstream_urls(&config, "").iter().filter_map(|it| Url::parse(it.url).ok()).collect();
        let auth = if let Some(Type::Http(http)) = config.r#type { http.auth } else { None };
        let name = if config.name.is_empty() { config::DEFAULT.to_owned() } else { config.name };
        Self { name, not_after: config.not_after, urls, auth }
    }

    /// Whether both reach one scheme, host and port.
    pub fn shares_server(&self, other: &Self) -> bool {
        self.urls.iter().any(|own| other.urls.iter().any(|url| url.origin() == own.origin()))
    }

    /// Whether both also have one path and one credential. Another account at the same provider may have other terms.
    fn shares_account(&self, other: &Self) -> bool {
        let is_same = |own: &Url, url: &Url| {
            let [own_path, path] = [own, url].map(|it| it.path().trim_end_matches('/').trim_end_matches("/v1"));
            own.origin() == url.origin() && own_path == path
        };
        self.auth == other.auth && self.urls.iter().any(|own| other.urls.iter().any(|url| is_same(own, url)))
    }
}

/// Those of a Service in the long form.
pub fn receivers(long: &Spec) -> Vec<Receiver> {
    config::all(long).filter_map(|(_, config)| config::effective(long, &config.name)).map(Receiver::of).collect()
}

/// The marks to which any configuration of a Service is closed. Only the long form has those of providers there.
pub fn marks(spec: &Spec) -> BTreeSet<&str> {
    configs(spec).flat_map(|config| &config.not_after).map(String::as_str).collect()
}

fn configs(spec: &Spec) -> impl Iterator<Item = &Config> {
    spec.config.iter().chain(spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.configs))
}

/// Gives the marks of each closed configuration to the others of the same account, and to guards' services at the same server.
pub(super) fn spread(long: &mut Cow<'_, Spec>) {
    if configs(long).all(|config| config.not_after.is_empty()) {
        return;
    }
    let all = receivers(long);
    let guards = configs(long).flat_map(|config| guard::of_models(config).chain(guard::of_tools(config)));
    let of_guards: BTreeSet<_> = guards.filter_map(|guard| Some(guard.external?.config.clone())).collect();

    let long = long.to_mut();
    let named = long.dynamic_config.iter_mut().flat_map(|dynamic| &mut dynamic.configs);
    for (config, own) in long.config.iter_mut().chain(named).zip(&all) {
        let is_same = |closed: &&Receiver| match of_guards.contains(&own.name) {
            true => closed.shares_server(own),
            false => closed.shares_account(own),
        };
        let closed = all.iter().filter(|other| !other.not_after.is_empty()).filter(is_same);
        let added: BTreeSet<_> =
            closed.flat_map(|other| &other.not_after).filter(|it| !own.not_after.contains(it)).collect();
        config.not_after.extend(added.into_iter().cloned());
    }
}
