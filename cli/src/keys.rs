//! API keys on the command line: the Credentials of type API_KEY.

pub mod given_names;
pub mod own;

use octelium_api::{
    Kind, Object, compose,
    core::{ClusterConfig, Credential, credential::spec::Type},
    edition::Edition,
    level::Level,
    user::GetStatusRequest,
};

use crate::{
    UsageError,
    exit::{self, Exit},
    kinds, output,
    session::Cluster,
};

/// The words that stand for them where a kind is expected.
pub const WORDS: [&str; 4] = ["key", "keys", "apikey", "apikeys"];

/// Whether the resource is a Credential of another type.
pub fn is_other_credential(object: &Object) -> bool {
    matches!(object, Object::Credential(other) if other.spec.as_ref().is_none_or(|spec| spec.r#type() != Type::ApiKey))
}

/// The highest level that a default may use. It is 0 if the node is older, or the caller may not ask.
pub(crate) async fn usable_level(cluster: &mut Cluster) -> anyhow::Result<Level> {
    match Box::pin(cluster.user(async |user| user.get_status(GetStatusRequest {}).await)).await {
        Ok(status) => Ok(Level(status.cluster.unwrap_or_default().usable_level)),
        Err(error) if exit::of(&error) == Exit::Denied => Ok(Level::default()),
        Err(error) => Err(error),
    }
}

/// The cluster's edition, or the default for a caller who may not ask for it in any way.
pub(crate) async fn edition(cluster: &mut Cluster) -> anyhow::Result<Edition> {
    match Box::pin(cluster.user(async |user| user.get_status(GetStatusRequest {}).await)).await {
        // Nodes without editions send 0.
        Ok(status) => Ok(match status.cluster.unwrap_or_default().edition {
            0 => Edition::default(),
            number => Edition::numbered(number).unwrap_or(Edition::LATEST),
        }),
        Err(error) if exit::of(&error) == Exit::Denied => {
            let config = visible(cluster, Kind::ClusterConfig, "").await?;
            Ok(Edition::of(config.and_then(|config| ClusterConfig::try_from(config).ok()?.spec).as_ref()))
        }
        Err(error) => Err(error),
    }
}

/// Those of these Services that exist, and that the caller may read.
pub(crate) async fn services(cluster: &mut Cluster, names: &[String]) -> anyhow::Result<Vec<Object>> {
    let mut found = Vec::new();
    for name in names {
        found.extend(visible(cluster, Kind::Service, name).await?);
    }
    Ok(found)
}

/// The resource, if it exists and the caller may read it.
pub(crate) async fn visible(cluster: &mut Cluster, kind: Kind, name: &str) -> anyhow::Result<Option<Object>> {
    match Box::pin(cluster.core(async |core| kinds::get(core, kind, name).await)).await {
        Err(error) if matches!(exit::of(&error), Exit::Denied | Exit::NotFound) => Ok(None),
        found => found.map(Some),
    }
}

/// Says what limits a key, and what admits it.
pub fn describe(key: &Credential, edition: Edition) {
    if let (Some(access), Some(spec)) = (compose::key::access(key, edition), &key.spec) {
        compose::key::sentences(&access, &spec.user).iter().for_each(|sentence| output::note(sentence));
    }
}

/// Keeps a command about a key from changing another Credential of that name.
///
/// # Errors
/// If the resource is a Credential of another type.
pub fn check(object: &Object) -> Result<(), UsageError> {
    match is_other_credential(object) {
        true => Err(UsageError(format!(
            "the Credential `{}` is not an API key: write `credential` instead of `key`",
            object.name()
        ))),
        false => Ok(()),
    }
}
