//! The settings of a node that is a pod of its release's StatefulSet.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result, bail, ensure};

use super::{Settings, values::set_duration};

/// See the module.
#[derive(Debug, Clone)]
pub struct PodSettings {
    pub name: String,
    pub proof: JoinProof,
    pub stop_timeout: Duration,
}

/// The file with which a pod proves that it may join.
#[derive(Debug, Clone)]
pub enum JoinProof {
    /// A projected ServiceAccount token.
    Token(PathBuf),
    /// A secret that all pods have.
    Secret(PathBuf),
}

/// `None` without `kubernetesPod`.
pub(super) fn check(settings: &Settings) -> Result<Option<PodSettings>> {
    let Some(name) = settings.kubernetes_pod.clone() else {
        for (name, is_set) in [
            ("kubernetesJoinToken", settings.kubernetes_join_token.is_some()),
            ("kubernetesJoinSecret", settings.kubernetes_join_secret.is_some()),
            ("kubernetesStopTimeout", settings.kubernetes_stop_timeout.is_some()),
        ] {
            ensure!(!is_set, "{name} has no effect without kubernetesPod");
        }
        return Ok(None);
    };
    let release =
        settings.kubernetes_release.as_ref().context("kubernetesPod has no effect without kubernetesRelease")?;
    ensure!(
        name.rsplit_once('-').is_some_and(|(set, ordinal)| set == release && ordinal.parse::<u32>().is_ok()),
        "kubernetesPod: `{name}` is not a pod of the StatefulSet, like `{release}-0`"
    );
    ensure!(
        settings.cluster_listen.as_ref().is_some_and(|listen| !listen.ends_with(":0")),
        "kubernetesPod: it needs clusterListen with the port of all pods, like 0.0.0.0:7443"
    );
    ensure!(
        settings.join.is_none() && settings.new_cluster.is_none(),
        "kubernetesPod: a pod founds or joins by itself; leave out join and newCluster"
    );
    let proof = match (settings.kubernetes_join_token.clone(), settings.kubernetes_join_secret.clone()) {
        (Some(_), Some(_)) => bail!("kubernetesJoinToken and kubernetesJoinSecret: set only one of them"),
        (None, Some(file)) => JoinProof::Secret(file),
        (file, None) => JoinProof::Token(file.unwrap_or_else(|| "/var/run/secrets/octelium/token".into())),
    };
    let mut stop_timeout = Duration::from_secs(60);
    set_duration(&mut stop_timeout, "kubernetesStopTimeout", settings.kubernetes_stop_timeout.clone())?;
    Ok(Some(PodSettings { name, proof, stop_timeout }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_do_not_fit_a_pod_are_refused_by_name() {
        let pod = "kubernetesRelease: a, kubernetesPod: a-0, clusterListen: '0.0.0.0:7443'";
        let check = |yaml: &str| check(&serde_saphyr::from_str(&format!("{{{yaml}}}")).unwrap());
        assert!(check(pod).unwrap().is_some());
        for (yaml, expected) in [
            ("kubernetesJoinSecret: s".to_owned(), "no effect without kubernetesPod"),
            ("kubernetesPod: a-0".to_owned(), "no effect without kubernetesRelease"),
            (pod.replace("a-0", "a-b-0"), "not a pod of the StatefulSet"),
            (pod.replace("7443", "0"), "it needs clusterListen"),
            (format!("{pod}, newCluster: true"), "leave out join and newCluster"),
            (format!("{pod}, kubernetesJoinSecret: s, kubernetesJoinToken: t"), "only one"),
        ] {
            let error = check(&yaml).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
