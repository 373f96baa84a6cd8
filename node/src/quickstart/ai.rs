//! `quickstart --ai`: one address for the models that this machine has access to, a budget, an MCP gateway, and a
//! key to call them with.
//!
//! Each start adds the providers that it finds, but only to resources that are still as an earlier start left them.

mod exports;
pub mod local;
mod manifest;
mod providers;
mod screen;

use std::{collections::BTreeMap, fs, io::ErrorKind, path::Path, time::Duration};

use anyhow::{Context, Result, bail};
use octelium_api::{
    Kind, Object,
    clients::octelium::api::main::core::v1::main_service_client::MainServiceClient,
    core::{Credential, GenerateCredentialTokenRequest, credential, credential_token},
    llm::catalog,
    meta::{Metadata, ObjectReference},
    openapi,
};
use serde::{Deserialize, Serialize};

pub use self::screen::Screen;
use self::{local::Local, providers::Account};
use super::{apply, as_root, demo_shop, login, parse, stored, write_private};
use crate::{config::Config, node::Node, outbound::SharedClient};

/// The Service that has the models.
pub const SERVICE: &str = "ai.default";
/// The Service that has the tools.
pub const TOOLS: &str = "tools.default";
/// The name of the User of the manifest, and of its key.
const AGENT: &str = "ai-agent";
/// The Group that may use the models and the tools.
const GROUP: &str = "ai-users";
const KEY_LIFE: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Files in the client's home.
const MANIFEST: &str = "ai.yaml";
const TOOLS_MANIFEST: &str = "mcp.yaml";
const EXPORTS: &str = "ai.env";
const MEMORY: &str = "ai.json";

/// What earlier starts did.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Memory {
    /// The `resourceVersion` of each resource as it was left, by `kind/name`.
    versions: BTreeMap<String, String>,
    /// The text that was saved.
    manifest: String,
    /// The URL that came with each provider's key.
    urls: BTreeMap<String, Option<String>>,
    local: Option<Local>,
    key: Option<Key>,
    /// Whether the quickstart's person was put into the Group that may use models and tools.
    has_admitted_person: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Key {
    token: String,
    token_id: String,
}

impl Memory {
    fn read(file: &Path) -> Result<Self> {
        match fs::read(file) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes)?),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the user hasn't made, changed or deleted this resource.
    fn is_untouched(&self, node: &Node, kind: Kind, name: &str) -> bool {
        let stored = stored(node, kind, name);
        let left = self.versions.get(&format!("{kind}/{name}"));
        left.map(String::as_str) == stored.as_ref().map(|stored| stored.object.resource_version())
    }

    async fn apply(&mut self, node: &Node, objects: &[Object]) -> Result<()> {
        if !objects.is_empty() {
            apply(node, objects).await?;
        }
        for object in objects.iter().filter_map(|object| stored(node, object.kind(), &full_name(object))) {
            let object = &object.object;
            self.versions.insert(format!("{}/{}", object.kind(), object.name()), object.resource_version().to_owned());
        }
        Ok(())
    }
}

fn full_name(object: &Object) -> String {
    let is_short = object.kind() == Kind::Service && !object.name().contains('.');
    if is_short { format!("{}.default", object.name()) } else { object.name().to_owned() }
}

/// Sets up the gateway on the running node, and returns what to tell the user. `url`: that of `--ai-url`.
pub(crate) async fn start(node: &Node, config: &Config, home: &Path, url: Option<&str>) -> Result<Screen> {
    let mut urls = node
        .addresses
        .iter()
        .filter(|listen| listen.service.is_some())
        .map(|listen| format!("http://{}", listen.address));
    let (base, tools_base) = urls.next().zip(urls.next()).context("the AI gateway has two listeners")?;
    let client = SharedClient::new(config.egress.clone(), config.pool.clone());
    let (memory_file, manifest_file) = (home.join(MEMORY), home.join(MANIFEST));
    let mut memory = Memory::read(&memory_file).with_context(|| format!("reading {}", memory_file.display()))?;
    let mut notes = Vec::new();

    let (accounts, mut objects) = take_keys(node, &mut memory, &base, &mut notes);
    memory.local = local::find(&client, url, memory.local.take(), &mut notes).await;
    let text = manifest::text(&accounts, memory.local.as_ref(), &memory.manifest, node.control.usable_level());
    let is_edited = fs::read_to_string(&manifest_file).is_ok_and(|saved| saved != memory.manifest);
    let is_untouched = memory.is_untouched(node, Kind::Service, SERVICE);
    let applies = is_untouched && !is_edited;
    if applies {
        let all = parse(MANIFEST, &text)?.into_iter().map(|document| document.object);
        objects.extend(all.filter(|object| memory.is_untouched(node, object.kind(), &full_name(object))));
    }
    memory.apply(node, &objects).await.context("applying the manifest of the AI gateway")?;
    if applies {
        write_private(&manifest_file, &text)?;
        memory.manifest = text;
    } else if text == memory.manifest {
        notes.push("The Service ai or its manifest has your changes, and stays as it is.".to_owned());
    } else {
        let proposal = home.join("ai.new.yaml");
        write_private(&proposal, &text)?;
        notes.push(format!(
            "The Service ai or its manifest has your changes, and stays as it is. To add the new models, copy them from {}.",
            proposal.display()
        ));
    }
    if stored(node, Kind::Service, TOOLS).is_none() && memory.is_untouched(node, Kind::Service, TOOLS) {
        let text = &tools_manifest(node);
        let objects: Vec<_> = parse(TOOLS_MANIFEST, text)?.into_iter().map(|document| document.object).collect();
        memory.apply(node, &objects).await.context("applying the manifest of the MCP gateway")?;
        write_private(&home.join(TOOLS_MANIFEST), text)?;
    }
    if !memory.has_admitted_person {
        admit_person(node).await.context("letting the quickstart's person use the AI gateway")?;
        memory.has_admitted_person = true;
    }
    if memory.key.is_none()
        && stored(node, Kind::Credential, AGENT).is_none()
        && stored(node, Kind::User, AGENT).is_some()
    {
        memory.key = Some(create_key(node).await.context("creating the key of the AI gateway")?);
    }
    write_private(&memory_file, &serde_json::to_string_pretty(&memory)?)?;

    let key = memory.key.as_ref().filter(|key| token_id(node).as_ref() == Some(&key.token_id));
    let key = key.map(|key| key.token.as_str());
    if let Some(key) = key {
        write_private(&home.join(EXPORTS), &(exports::lines(&base, key).join("\n") + "\n"))?;
    }
    // In a Service that the user has changed, `demo` may be a model that costs money.
    let call = match key.filter(|_| is_untouched && stored(node, Kind::Service, SERVICE).is_some()) {
        Some(key) => Some(screen::call_demo(&client, &base, key).await),
        None => None,
    };
    let models = applies.then(|| screen::models(&accounts, memory.local.as_ref()));
    let tools_url = stored(node, Kind::Service, TOOLS).map(|_| format!("{tools_base}/mcp"));
    let has_first_budget = memory.is_untouched(node, Kind::Budget, "daily-budget");
    Ok(Screen::new(&screen::Facts { has_first_budget, base, tools_url, notes, models, call, key }))
}

/// Lets whoever opens the invitation use the playground.
async fn admit_person(node: &Node) -> Result<()> {
    let user = stored(node, Kind::User, login::USER).filter(|_| stored(node, Kind::Group, GROUP).is_some());
    let Some(Object::User(mut user)) = user.map(|stored| stored.object.clone()) else { return Ok(()) };
    let groups = &mut user.spec.get_or_insert_default().groups;
    if groups.iter().all(|group| group != GROUP) {
        groups.push(GROUP.to_owned());
        apply(node, &[user.into()]).await?;
    }
    Ok(())
}

/// It has the demo shop, unless the data is older than that, or the user has taken it away.
fn tools_manifest(node: &Node) -> String {
    let has_shop = stored(node, Kind::Service, demo_shop::SERVICE).is_some_and(
        |stored| matches!(&stored.object, Object::Service(shop) if shop.spec.as_ref().and_then(openapi::block).is_some()),
    );
    let lines = include_str!("ai/mcp.yaml").split_inclusive('\n');
    lines.filter(|line| has_shop || !line.contains("service: demo-shop")).collect()
}

/// The providers for which there is a key, and the Secrets to write.
fn take_keys(node: &Node, memory: &mut Memory, base: &str, notes: &mut Vec<String>) -> (Vec<Account>, Vec<Object>) {
    let (mut accounts, mut secrets) = (Vec::new(), Vec::new());
    for provider in catalog::providers() {
        let name = providers::secret_name(provider);
        let exists = stored(node, Kind::Secret, &name).is_some();
        let mut is_served = exists && memory.versions.contains_key(&format!("{}/{name}", Kind::Secret));
        match providers::find(provider, base, |text| node.control.is_token(text)) {
            None => {}
            Some((variable, Err(reason))) => notes.push(format!("Didn't take {variable}: {reason}.")),
            Some((variable, Ok(found))) if !memory.is_untouched(node, Kind::Secret, &name) => {
                notes.push(format!("Didn't take {variable}: you have changed the Secret {name}."));
                memory.urls.entry(provider.name.clone()).or_insert(found.url);
                is_served = exists;
            }
            Some((variable, Ok(found))) => {
                notes.push(format!("Took {variable} from the environment, as the Secret {name}."));
                secrets.push(providers::secret(provider, found.key));
                memory.urls.insert(provider.name.clone(), found.url);
                is_served = true;
            }
        }
        accounts
            .extend(is_served.then(|| Account { provider, url: memory.urls.get(&provider.name).cloned().flatten() }));
    }
    if accounts.is_empty() && notes.is_empty() {
        let advice = "set a provider's usual variable, such as OPENAI_API_KEY, and start again";
        notes.push(format!("Took no key from the environment: {advice}."));
    }
    (accounts, secrets)
}

/// The key isn't in the manifest, which its end would make invalid one day.
async fn create_key(node: &Node) -> Result<Key> {
    let now = std::time::UNIX_EPOCH + Duration::from_secs(node.control.time_span_unix().1.unsigned_abs());
    let spec = credential::Spec {
        r#type: credential::spec::Type::ApiKey.into(),
        user: AGENT.to_owned(),
        expires_at: Some((now + KEY_LIFE).into()),
        ..credential::Spec::default()
    };
    let metadata = Some(Metadata { name: AGENT.to_owned(), ..Metadata::default() });
    apply(node, &[Credential { metadata, spec: Some(spec), ..Credential::default() }.into()]).await?;
    let credential_ref = Some(ObjectReference { name: AGENT.to_owned(), ..ObjectReference::default() });
    let request = as_root(GenerateCredentialTokenRequest { credential_ref });
    let token = MainServiceClient::new(node.control.grpc()).generate_credential_token(request).await?.into_inner();
    let Some(credential_token::Type::AccessToken(token)) = token.r#type else { bail!("it has no access token") };
    Ok(Key { token: token.access_token, token_id: token_id(node).unwrap_or_default() })
}

/// Which token of the key counts now.
fn token_id(node: &Node) -> Option<String> {
    match &stored(node, Kind::Credential, AGENT)?.object {
        Object::Credential(key) => Some(key.status.as_ref()?.token_id.clone()),
        _ => None,
    }
}
