//! Reads `presets.txt`, and turns a host's settings into rules.

use serde_json::{Value, json};

/// One line of the file.
#[derive(Clone, Copy, PartialEq)]
pub struct Host {
    pub preset: &'static str,
    pub name: &'static str,
    line: &'static str,
}

pub fn all() -> Vec<Host> {
    let parse = |line: &'static str| {
        let mut words = line.split_whitespace();
        Some(Host { preset: words.next()?, name: words.next()?, line })
    };
    include_str!("presets.txt").lines().filter(|line| !line.starts_with('#')).filter_map(parse).collect()
}

/// Empty if there is no such preset.
pub fn hosts_of(preset: &str) -> Vec<String> {
    all().iter().filter(|host| host.preset == preset).map(|host| host.name.to_owned()).collect()
}

/// Those of a Service's hosts that have settings. A shared host has them only beside the first host of its preset.
pub fn among(names: &[String]) -> Vec<Host> {
    let mut hosts = all();
    hosts.retain(|host| names.iter().any(|name| name == host.name));
    hosts.retain(|host| host.setting("under=").is_none() || names.contains(&hosts_of(host.preset)[0]));
    hosts
}

/// The name in `--egress` that stands for this host and those that go with it.
pub fn preset_of(host: &str) -> Option<&'static str> {
    all().iter().find(|known| known.name == host).map(|known| known.preset)
}

impl Host {
    fn setting(&self, prefix: &str) -> Option<&'static str> {
        self.line.split_whitespace().skip(2).find_map(|word| word.strip_prefix(prefix))
    }

    pub fn takes_credential(&self) -> bool {
        self.setting("auth=").is_some()
    }

    /// The field and value that say how it takes the credential, unless that is as a bearer token.
    pub fn credential_field(&self) -> Option<(&'static str, &'static str)> {
        let user = self.setting("auth=user:").map(|name| ("secret-user", name));
        user.or(self.setting("auth=header:").map(|name| ("secret-header", name)))
    }

    /// Whether packages are published there.
    pub fn is_registry(&self) -> bool {
        self.takes_credential() && self.setting("open").is_none()
    }

    /// The requirement that makes it read-only.
    pub fn requirement(&self) -> Option<Value> {
        let mut when = self.condition();
        if let Some(paths) = self.setting("posts=") {
            let paths = Value::from_iter(paths.split(','));
            when += &format!(r#" && !(ctx.request.http.method == "POST" && ctx.request.http.path in {paths})"#);
        }
        self.setting("open").is_none().then(|| json!({ "when": when, "readOnly": true }))
    }

    /// The inline policy that denies the other paths of a shared host.
    pub fn policy(&self) -> Option<Value> {
        let prefix = self.setting("under=")?;
        let outside = format!(r#"{} && !ctx.request.http.path.startsWith("{prefix}")"#, self.condition());
        let rule = json!({ "effect": "DENY", "priority": -4, "condition": { "match": outside } });
        Some(json!({ "name": format!("only-{}-packages", self.preset), "spec": { "rules": [rule] } }))
    }

    fn condition(&self) -> String {
        format!(r#"ctx.request.http.host == "{}""#, self.name)
    }
}
