//! One managed container with its Secrets, and the defaults that hold for every runtime.

use std::{collections::BTreeMap, sync::Arc};

use aws_lc_rs::{
    digest::{Context, SHA256},
    hmac,
};
use octelium_api::container::{
    Container, Managed, Probe, SecurityContext, credentials::UsernamePassword, env, probe, registry,
};
pub use octelium_api::container::{DEFAULT_MEGABYTES, DEFAULT_MILLICORES};
use prost::Message;
use zeroize::Zeroizing;

use crate::change::admission::{login, secret_names};

/// The user `nonroot` of common base images.
const DEFAULT_USER: u32 = 65532;
/// With it, a name and its hash leave room for the suffixes of pods within 63 characters.
const READABLE_BYTES_MAX: usize = 33;
/// Linux starts no program with a variable of 128 KiB.
const SECRET_BYTES_MAX: usize = 120 << 10;

pub struct Workload {
    /// The full name of its Service.
    pub service: String,
    /// Its name in the Service.
    pub name: String,
    /// As the Service describes it.
    pub container: Container,
    secrets: BTreeMap<String, Zeroizing<Vec<u8>>>,
    key: Arc<hmac::Key>,
}

/// What a container gets from Secrets.
#[derive(Default)]
pub struct SecretValues {
    /// Environment variables.
    pub variables: BTreeMap<String, Zeroizing<String>>,
    /// For its registry.
    pub login: Option<Login>,
    /// A digest of these values and of the container without `replicas`. Replicas of another revision are replaced, so
    /// every version of the gateway must compute the same.
    pub revision: String,
}

/// Credentials for a registry.
pub struct Login {
    pub server: String,
    pub username: String,
    pub password: Zeroizing<String>,
}

impl PartialEq for Workload {
    fn eq(&self, other: &Self) -> bool {
        (&self.service, &self.name, &self.container, &self.secrets)
            == (&other.service, &other.name, &other.container, &other.secrets)
    }
}

impl Workload {
    pub(super) fn new(
        service: &str,
        Managed { name, container, .. }: Managed,
        key: Arc<hmac::Key>,
        open: impl Fn(&str) -> Option<Zeroizing<Vec<u8>>>,
    ) -> Self {
        let secrets = secret_names(&container).filter_map(|name| Some((name.to_owned(), open(name)?))).collect();
        Self { service: service.to_owned(), name, container, secrets, key }
    }

    /// Whether it is still what the Service and its Secrets say.
    pub(super) fn is_current(&self, managed: &Managed, open: impl Fn(&str) -> Option<Zeroizing<Vec<u8>>>) -> bool {
        self.name == managed.name && *self == Self::new(&self.service, managed.clone(), self.key.clone(), open)
    }

    /// A DNS label that no other container of this or another `installation` has.
    pub fn object_name(&self, installation: &str) -> String {
        let words = self.service.split('.').chain(self.name.split('/')).enumerate();
        let words: Vec<_> = words.filter(|(at, word)| *at == 0 || *word != "default").map(|(_, word)| word).collect();
        let readable: String = words.join("-").chars().take(READABLE_BYTES_MAX).collect();
        let hash = digest([installation, &self.service, &self.name]);
        format!("{}-{}", readable.trim_end_matches('-'), &hash[..12])
    }

    /// Its environment. Of two variables with one name the later counts, so that a configuration overrides its parent.
    pub fn variables(&self) -> BTreeMap<&str, &env::Type> {
        self.container.env.iter().filter_map(|env| Some((env.name.as_str(), env.r#type.as_ref()?))).collect()
    }

    /// `of_kubernetes` has the value of each variable that has a `kubernetesSecretRef`.
    ///
    /// # Errors
    /// A sentence, if a Secret can't be read or isn't text.
    pub fn secret_values(&self, of_kubernetes: &BTreeMap<&str, &[u8]>) -> Result<SecretValues, String> {
        let own = |name: &str| text(name, self.secrets.get(name).map(|value| value.as_slice()));
        let mut variables = BTreeMap::new();
        for (name, source) in self.variables() {
            let value = match source {
                env::Type::Value(_) => continue,
                env::Type::FromSecret(secret) => own(secret)?,
                env::Type::KubernetesSecretRef(entry) => text(&entry.name, of_kubernetes.get(name).copied())?,
            };
            variables.insert(name.to_owned(), value);
        }
        let login = match login(&self.container) {
            Some((UsernamePassword { username, server, .. }, secret)) => Some(Login {
                server: if server.is_empty() { registry(&self.container.image) } else { server }.to_owned(),
                username: username.clone(),
                // A file that a password was read from often ends with a line break.
                password: Zeroizing::new(own(secret)?.trim_end_matches(['\r', '\n']).to_owned()),
            }),
            None => None,
        };
        let values = variables.values().chain(login.as_ref().map(|login| &login.password));
        let tags = values.map(|value| hmac::sign(&self.key, value.as_bytes()).as_ref().to_vec());
        let revision = digest(tags.chain([Container { replicas: 0, ..self.container.clone() }.encode_to_vec()]));
        Ok(SecretValues { variables, login, revision })
    }

    /// The user that it runs as; `None`: the image's.
    pub fn user(&self) -> Option<u32> {
        match self.container.security_context {
            Some(SecurityContext { run_as_image_user: true, .. }) => None,
            Some(SecurityContext { run_as_user: user @ 1.., .. }) => Some(user),
            _ => Some(DEFAULT_USER),
        }
    }

    /// The only capabilities that it has.
    pub fn capabilities(&self) -> Vec<&String> {
        let lists = self.container.security_context.iter().flat_map(|context| &context.capabilities);
        lists.flat_map(|lists| lists.add.iter().filter(|name| !lists.drop.contains(name))).collect()
    }

    /// Whether it can write to its volumes only.
    pub fn is_read_only(&self) -> bool {
        self.container.security_context.as_ref().is_some_and(|context| context.read_only_root_filesystem)
    }

    /// Its limits: thousandths of a core, and MiB.
    pub fn limits(&self) -> (u32, u32) {
        let limit = self.container.resource_limit.as_ref();
        let millicores = limit.and_then(|limit| limit.cpu).map(|cpu| cpu.millicores).filter(|set| *set > 0);
        let megabytes = limit.and_then(|limit| limit.memory).map(|memory| memory.megabytes).filter(|set| *set > 0);
        (millicores.unwrap_or(DEFAULT_MILLICORES), megabytes.unwrap_or(DEFAULT_MEGABYTES))
    }

    /// Its own, or one that connects to its port: without any, a replica would get requests before it listens.
    pub fn readiness_probe(&self) -> Probe {
        self.container.readiness_probe.clone().unwrap_or_else(|| Probe {
            r#type: Some(probe::Type::TcpSocket(probe::TcpSocket { port: self.container.port })),
            period_seconds: 2,
            ..Probe::default()
        })
    }
}

/// Checked here, since a runtime's complaint might quote the value.
fn text(secret: &str, value: Option<&[u8]>) -> Result<Zeroizing<String>, String> {
    match str::from_utf8(value.ok_or_else(|| format!("Secret `{secret}` can't be read"))?) {
        Ok(text) if text.len() <= SECRET_BYTES_MAX && !text.contains('\0') => Ok(Zeroizing::new(text.to_owned())),
        _ => Err(format!("Secret `{secret}` must be at most {} KiB of UTF-8 without NUL", SECRET_BYTES_MAX >> 10)),
    }
}

/// 32 hexadecimal digits of SHA-256 over the parts and their lengths.
pub fn digest(parts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> String {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&(part.as_ref().len() as u64).to_be_bytes());
        context.update(part.as_ref());
    }
    context.finish().as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn workload(service: &str, name: &str) -> Workload {
        let container = Container { image: "web".into(), port: 80, replicas: 2, ..Container::default() };
        let managed = Managed { name: name.into(), path: String::new(), container };
        Workload::new(service, managed, Arc::new(hmac::Key::new(hmac::HMAC_SHA256, b"key")), |_| None)
    }

    #[test]
    fn names_that_read_alike_stay_apart_and_short() {
        let long = format!("{}.default", "a".repeat(40));
        let all = [("aa-bb.cc", "default"), ("aa.bb-cc", "default"), ("aa.bb", "cc"), (&long, "v1"), (&long, "v2")];
        let names = all.map(|(service, name)| ["one", "two"].map(|of| workload(service, name).object_name(of)));
        let names: BTreeSet<_> = names.into_iter().flatten().collect();
        assert_eq!(names.len(), 10);
        assert!(names.iter().all(|name| name.len() <= 46), "{names:?}");
    }

    /// If one of them changed, an upgrade of the gateway would restart every managed pod.
    #[test]
    fn names_and_revisions_are_the_same_in_every_version() {
        let workload = workload("my-api.default", "v1");
        assert_eq!(workload.object_name("gateway"), "my-api-v1-55616042e75e");
        assert_eq!(workload.secret_values(&BTreeMap::new()).unwrap().revision, "896e53f2ca3ecb1a441f47752306c712");
    }
}
