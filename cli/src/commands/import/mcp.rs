//! `import mcp`: the servers of an MCP client. The gateway calls remote ones itself, and stdio ones at the bridge.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use octelium_api::validate::url::Url;
use serde_json::{Value, json};

use super::{
    Imported, manifest,
    names::words,
    secrets::{Secrets, Source, is_variable, resembles_key},
};
use crate::commands::mcp::config::{
    Config, Server, endpoint,
    variables::{Part, Variables, parts},
};

const REDACTED: &str = "REDACTED";

struct Importer {
    variables: Variables,
    secrets: Secrets,
    warnings: Vec<String>,
}

/// Converts the file for the Service of this name.
///
/// # Errors
/// If it can't be read.
pub(super) fn import(path: &Path, service: &str, bridge: &Url) -> Result<Imported> {
    let Config { servers, variables, warnings, .. } = Config::read(path)?;
    let mut importer = Importer { variables, secrets: Secrets::new(service), warnings };
    let mut carried = Vec::new();
    for server in &servers {
        // Each is checked alone, so that an odd one doesn't cost the others.
        let check =
            |config: Value| manifest(String::new(), service, &spec(&[(server, config.clone())])).map(|_| config);
        match importer.configuration(server, bridge).and_then(check) {
            Ok(config) => carried.push((server, config)),
            Err(error) => importer.warnings.push(format!("{}: left out; {error:#}", server.path)),
        }
    }
    let mut notes = Vec::new();
    if carried.iter().any(|(server, _)| server.url.is_none()) {
        notes.push(format!("run the stdio servers with `octeliumctl mcp serve --config {}`", path.display()));
    }
    let open = carried.iter().filter(|(server, config)| server.url.is_some() && config["mcp"]["auth"].is_null());
    let open = open.map(|(server, _)| server.name.as_str()).collect::<Vec<_>>().join(", ");
    if !open.is_empty() {
        notes.push(format!("there is no credential for {open}; where people log in, add `mcp.auth.userToken`"));
    }
    let Importer { secrets, warnings, .. } = importer;
    Ok(Imported { spec: (!carried.is_empty()).then(|| spec(&carried)), secrets, warnings, notes })
}

/// Takes servers with their configurations.
fn spec(carried: &[(&Server, Value)]) -> Value {
    let (mut servers, mut rules) = (Vec::new(), Vec::new());
    for (Server { name, tools, disabled_tools, .. }, _) in carried {
        let tools = (!tools.is_empty() && tools != &["*"]).then_some(tools);
        servers.push(json!({"config": name, "tools": tools, "forwardHeaders": []}));
        if !disabled_tools.is_empty() {
            let condition =
                format!("ctx.request.mcp.server == '{name}' && ctx.request.mcp.tool in {}", json!(disabled_tools));
            rules.push(json!({"effect": "DENY", "condition": {"match": condition}}));
        }
    }
    json!({
        "mode": "MCP",
        "authorization": (!rules.is_empty()).then(|| json!({"inlinePolicies": [{"spec": {"rules": rules}}]})),
        "config": {"mcp": {"endpoint": "/mcp", "servers": servers}},
        "dynamicConfig": {"configs": carried.iter().map(|(_, config)| config).collect::<Vec<_>>()},
    })
}

impl Importer {
    fn configuration(&mut self, server: &Server, bridge: &Url) -> Result<Value> {
        let (url, mcp) = match &server.url {
            Some(url) => (self.url(server, url)?, self.headers(server)),
            None => (bridge.as_str().trim_end_matches('/').to_owned() + &endpoint(&server.name), None),
        };
        Ok(json!({"name": server.name, "upstream": {"url": url}, "mcp": mcp}))
    }

    /// A setting with its variables expanded, except for those that may hold a key.
    fn expand(&self, text: &str) -> Result<String> {
        let values = parts(text).into_iter().map(|part| match part {
            Part::Variable(name, _) | Part::Input(name) if names_key(name) => Ok(REDACTED.to_owned()),
            Part::File(_) => Ok(REDACTED.to_owned()),
            _ => self.variables.value(part),
        });
        values.collect()
    }

    /// The URL without the parts that may hold a key.
    fn url(&mut self, server: &Server, text: &str) -> Result<String> {
        let text = self.expand(text)?;
        let url = Url::parse(&text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.context("expected an http or https URL")?;
        // A `/`, `?` or `#` in a password would make the rest of it a path, and the user a host.
        ensure!(!text.replace("/@", "").contains('@'), "its URL has a user or password; use a header instead");
        ensure!(!url.authority().contains(&REDACTED.to_lowercase()), "its host has a variable that may hold a key");
        if server.transport.as_ref().map_or(url.path().trim_end_matches('/').ends_with("/sse"), |name| name == "sse") {
            bail!(
                "the HTTP+SSE transport isn't supported; use the server's URL for streamable HTTP, with `\"type\": \"http\"`"
            );
        }
        let segments: Vec<_> =
            url.path().split('/').map(|segment| if is_opaque(segment) { REDACTED } else { segment }).collect();
        let mut clean = url.origin().ascii_serialization() + &segments.join("/");
        for (index, pair) in url.query().into_iter().flat_map(|query| query.split('&')).enumerate() {
            clean.push(if index == 0 { '?' } else { '&' });
            match pair.split_once('=').unwrap_or((pair, "")) {
                (name, _) if is_opaque(name) => clean += REDACTED,
                (name, value) if names_key(name) || is_opaque(value) => clean.extend([name, "=", REDACTED]),
                _ => clean += pair,
            }
        }
        if clean.contains(REDACTED) {
            self.warnings
                .push(format!("{}: a part of its URL may be a key; put it in place of {REDACTED}", server.path));
        }
        Ok(clean)
    }

    /// The configuration's `mcp`. The header that most likely has the credential becomes `auth`.
    fn headers(&mut self, server: &Server) -> Option<Value> {
        const OWN: [&str; 3] = ["accept", "content-type", "mcp-protocol-version"];
        let mut headers: Vec<_> =
            server.headers.iter().filter_map(|(name, value)| Some((name, value.as_ref()?.trim()))).collect();
        headers.retain(|(name, value)| !value.is_empty() && !OWN.iter().any(|own| name.eq_ignore_ascii_case(own)));
        headers.sort_by_key(|(name, _)| (!name.eq_ignore_ascii_case("authorization"), !names_key(name)));
        let (mut auth, mut added) = (None, Vec::new());
        for (name, value) in headers {
            let path = format!("{}.headers.{name}", server.path);
            // What comes from the environment was kept out of the file for a reason.
            if !names_key(name) && !is_opaque(value) && parts(value) == [Part::Text(value)] {
                added.push(json!({"key": name, "value": value}));
            } else if auth.is_none() {
                auth = Some(self.auth(server, name, value, &path));
            } else {
                let remedy = "unless it is a secret, write it into `header.addRequestHeaders`";
                self.warnings.push(format!("{path}: not carried, since a server has only one credential; {remedy}"));
            }
        }
        let header = (!added.is_empty()).then(|| json!({"addRequestHeaders": added}));
        (auth.is_some() || header.is_some()).then(|| json!({"auth": auth, "header": header}))
    }

    fn auth(&mut self, server: &Server, header: &str, value: &str, path: &str) -> Value {
        let is_bearer =
            |scheme: &str| header.eq_ignore_ascii_case("authorization") && scheme.eq_ignore_ascii_case("bearer");
        let token = value
            .split_once(char::is_whitespace)
            .filter(|(scheme, _)| is_bearer(scheme))
            .map(|(_, token)| token.trim());
        let value = token.unwrap_or(value);
        let source = match parts(value)[..] {
            [Part::Variable(name, None | Some(""))] if is_variable(name) => Source::Variable(name.to_owned()),
            [Part::File(file)] => Source::File(self.variables.path(file).to_string_lossy().into_owned()),
            _ => Source::Literal(value.to_owned()),
        };
        // The path ends up in a shell's comment.
        let place = path.replace(char::is_control, " ") + if token.is_some() { ", without Bearer" } else { "" };
        let secret = json!({"fromSecret": self.secrets.add(source, &server.name, &place)});
        if token.is_some() { json!({"bearer": secret}) } else { json!({"custom": {"header": header, "value": secret}}) }
    }
}

/// Whether a header, parameter or variable of this name may hold a key. Such names are often in camel case.
fn names_key(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    ["key", "token", "secret", "pass", "auth", "cred", "cookie", "session", "signature"]
        .iter()
        .any(|part| name.contains(part))
        || words(&name).any(|word| ["pat", "sig", "code", "pwd", "jwt"].contains(&word))
}

/// Whether a text looks generated rather than written.
fn is_opaque(text: &str) -> bool {
    let has_digits = text.contains(|char: char| char.is_ascii_digit());
    resembles_key(text) || text.len() >= 12 && (has_digits || text.matches(char::is_uppercase).count() > 3)
}
