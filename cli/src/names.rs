//! Looks up resources by name, and their names for shell completion and "did you mean" hints.

use std::{env, ffi::OsStr, time::Duration};

use clap_complete::CompletionCandidate;
use octelium_api::{Kind, Object, meta::CommonListOptions, name, suggest::did_you_mean, team::Team};
use tonic::Code;

use crate::{
    config::{self, ClusterFlags, Home, Settings},
    exit::{self, Exit, Failures},
    kinds, output, pages, rpc,
    session::Cluster,
    targets::Id,
};

/// The longest that a lookup may take.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The same for a Service whose settings would be lost without it.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(10);
/// The most names that are looked up.
const NAMES_MAX: u32 = 1_000;

/// Gets a resource to print it. A Service is also found by its host name: `prod` is the host of `default.prod`.
///
/// # Errors
/// An [`rpc::Error`].
pub(crate) async fn get(cluster: &mut Cluster, kind: Kind, name: &str) -> anyhow::Result<Object> {
    let found = Box::pin(cluster.core(async |core| kinds::get(core, kind, name).await)).await;
    match (found, kind, name::split_service(name)) {
        (Err(error), Kind::Service, (host, name::DEFAULT_NAMESPACE)) if exit::of(&error) == Exit::NotFound => {
            let name = format!("default.{host}");
            Box::pin(cluster.core(async |core| kinds::get(core, kind, &name).await)).await.map_err(|_| error)
        }
        (found, ..) => found,
    }
}

/// As [`get`], with a hint if the resource is missing and a similar name exists.
///
/// # Errors
/// An [`rpc::Error`].
pub(crate) async fn find(cluster: &mut Cluster, kind: Kind, name: &str) -> anyhow::Result<Object> {
    match Box::pin(get(cluster, kind, name)).await {
        Ok(object) => Ok(object),
        Err(error) => Err(Box::pin(with_hint(cluster, kind, name, error)).await),
    }
}

/// The name of the User with this address. Any other text is returned as it is.
///
/// # Errors
/// An [`rpc::Error`].
pub(crate) async fn user(cluster: &mut Cluster, given: &str) -> anyhow::Result<String> {
    if !name::is_address(given) {
        return Ok(given.to_owned());
    }
    Ok(Box::pin(get(cluster, Kind::User, given)).await?.name().to_owned())
}

/// Gets those of `ids` that are of this kind. Missing and forbidden resources are reported to `failures`.
///
/// # Errors
/// Any other [`rpc::Error`].
pub(crate) async fn find_all(
    cluster: &mut Cluster,
    kind: Kind,
    ids: &[Id],
    failures: &mut Failures,
) -> anyhow::Result<Vec<Object>> {
    let mut found = Vec::new();
    for (_, name) in ids.iter().filter(|(of, _)| *of == kind) {
        match find(cluster, kind, name).await {
            Err(error) if matches!(exit::of(&error), Exit::NotFound | Exit::Denied) => {
                failures.report(&error.context(format!("{kind} {name}")));
            }
            object => found.push(object?),
        }
    }
    Ok(found)
}

/// Adds a "did you mean" hint to a "not found" error.
pub(crate) async fn with_hint(cluster: &mut Cluster, kind: Kind, name: &str, error: anyhow::Error) -> anyhow::Error {
    let code = error.downcast_ref::<rpc::Error>().map(rpc::Error::code);
    if code != Some(Code::NotFound) || kind == Kind::ClusterConfig {
        return error;
    }
    // A caller who may not list the resources gets no hint.
    let known = tokio::time::timeout(LOOKUP_TIMEOUT, list(cluster, kind)).await;
    let known = known.ok().and_then(Result::ok).unwrap_or_default();
    match did_you_mean(name, known.iter().map(String::as_str)) {
        hint if hint.is_empty() => error,
        hint => exit::Error::new(Exit::NotFound, format!("{error:#}{hint}")).into(),
    }
}

/// Whether this Namespace is a team's, if the cluster says so soon. No Session is started or renewed for it.
pub(crate) async fn is_team(flags: &ClusterFlags, namespace: Option<&str>) -> Option<bool> {
    let namespace = namespace?;
    let mut cluster = Cluster::new(Settings::resolve(flags).ok()?).ok()?;
    if !cluster.settle_for_what_is_here().ok()? {
        return None;
    }
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, get(&mut cluster, Kind::Namespace, namespace)).await.ok()?.ok()?;
    Some(Team::of(&found).is_some())
}

/// The Service that an import will replace, if there is a Session and the cluster has one of this name.
pub(crate) async fn current_service(flags: &ClusterFlags, name: Option<&str>) -> Option<Object> {
    let (name, settings) = (kinds::full_name(Kind::Service, name?), Settings::resolve(flags).ok()?);
    let is_logged_in =
        crate::state::peek(&settings.home).is_ok_and(|state| state.domain_map.contains_key(&settings.domain));
    let mut cluster = Cluster::new(settings).ok()?;
    if !is_logged_in && !cluster.settle_for_what_is_here().ok()? {
        return None;
    }
    let lookup = Box::pin(cluster.core(async |core| kinds::get(core, Kind::Service, &name).await));
    match tokio::time::timeout(SERVICE_TIMEOUT, lookup).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(service) => Some(service),
        Err(error) if exit::of(&error) == Exit::NotFound => None,
        Err(error) => {
            output::note(&format!(
                "if Service {name} exists, its `allow` and exceptions aren't kept, since it can't be read: {error:#}"
            ));
            None
        }
    }
}

async fn list(cluster: &mut Cluster, kind: Kind) -> anyhow::Result<Vec<String>> {
    if kind == Kind::ClusterConfig {
        return Ok(Vec::new());
    }
    let common = CommonListOptions { items_per_page: NAMES_MAX, ..Default::default() };
    let page = pages::fetch(cluster, kind, common, None).await?;
    Ok(page.items.iter().map(|object| object.name().to_owned()).collect())
}

/// Completes the name of a resource that begins with `current`. The kind is taken from the command line.
///
/// If the lookup fails or takes too long, there are no candidates and no error.
pub fn complete(current: &OsStr) -> Vec<CompletionCandidate> {
    let Some(current) = current.to_str() else { return Vec::new() };
    output::hush();
    let words: Vec<_> = env::args_os().filter_map(|word| word.into_string().ok()).collect();
    let line = Line::read(&words);
    let Some(kind) = line.kind else { return Vec::new() };
    let found = lookup(kind, &line.flags).unwrap_or_default();
    found.into_iter().filter(|name| name.starts_with(current)).map(CompletionCandidate::new).collect()
}

/// The domains that config.yaml knows.
pub fn domains() -> Vec<CompletionCandidate> {
    let known = match config::home(config::variable("OCTELIUM_HOME").as_deref()) {
        Ok(Home::Directory(home)) => config::read(&home.join("config.yaml")).unwrap_or_default(),
        _ => Default::default(),
    };
    known.clusters.into_iter().map(|cluster| CompletionCandidate::new(cluster.domain)).collect()
}

/// Lists the names for a completion, which must neither start nor renew a Session.
fn lookup(kind: Kind, flags: &ClusterFlags) -> anyhow::Result<Vec<String>> {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        tokio::time::timeout(LOOKUP_TIMEOUT, async {
            let mut cluster = Cluster::new(Settings::resolve(flags)?)?;
            match cluster.settle_for_what_is_here()? {
                true => list(&mut cluster, kind).await,
                false => Ok(Vec::new()),
            }
        })
        .await?
    })
}

/// The parts of a command line that a completion needs.
#[derive(Debug, Default)]
struct Line {
    kind: Option<Kind>,
    flags: ClusterFlags,
}

impl Line {
    /// Reads the words that the shell hands over: all of them after `--`.
    fn read(words: &[String]) -> Self {
        let begin = words.iter().position(|word| word == "--").map_or(words.len(), |at| at + 2);
        let mut flags = ClusterFlags {
            home: config::variable("OCTELIUM_HOME"),
            domain: config::variable("OCTELIUM_DOMAIN"),
            address: config::variable("OCTELIUM_ADDRESS"),
            ca_file: config::variable("OCTELIUM_CA_FILE").map(Into::into),
        };
        let mut kind = None;
        let mut seen_verb = false;
        let mut words = words.get(begin..).unwrap_or_default().iter();
        while let Some(word) = words.next() {
            let (flag, value) = match word.split_once('=') {
                Some((flag, value)) if word.starts_with("--") => (flag, Some(value.to_owned())),
                _ => (word.as_str(), None),
            };
            let mut value = || value.clone().or_else(|| words.next().cloned());
            match flag {
                "--homedir" => flags.home = value(),
                "--domain" => flags.domain = value(),
                "--address" => flags.address = value(),
                "--ca-file" => flags.ca_file = value().map(Into::into),
                flag if flag.starts_with('-') => {}
                // The first word that is no flag is the verb, and the first after it that names a kind is the kind.
                _ if !seen_verb => seen_verb = true,
                "cache" | "connections" | "ratelimits" | "tools" | "upstreams" if kind.is_none() => {
                    kind = Some(Kind::Service)
                }
                word if kind.is_none() => kind = kinds::before_name(word).ok(),
                _ => {}
            }
        }
        Self { kind, flags }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(text: &str) -> Line {
        let words: Vec<_> = text.split_whitespace().map(str::to_owned).collect();
        Line::read(&words)
    }

    #[test]
    fn the_kind_is_read_from_the_line() {
        for (text, kind) in [
            ("octeliumctl -- octeliumctl get svc ap", Some(Kind::Service)),
            ("octeliumctl -- octeliumctl --domain x.org get -o yaml users", Some(Kind::User)),
            ("octeliumctl -- octeliumctl config use-cluster", None),
            ("octeliumctl -- octeliumctl get", None),
            ("octeliumctl", None),
        ] {
            assert_eq!(line(text).kind, kind, "{text}");
        }
    }

    #[test]
    fn the_cluster_is_read_from_the_line() {
        let flags = line("octeliumctl -- octeliumctl --domain x.org --homedir=/h get svc").flags;
        assert_eq!((flags.domain.as_deref(), flags.home.as_deref()), (Some("x.org"), Some("/h")));
    }
}
