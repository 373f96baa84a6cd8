//! Which requests are a rule's.
//!
//! A condition that can't be served is replaced by a wider one, and the rule is closed. Leaving the match out would hand its
//! requests to another rule, which may be more open.

use serde_json::{Value, json};

use crate::{
    draft::{regex_error, set},
    object::{items, text},
    regexes::stand_in,
};

const MEMBERS: [&str; 4] = ["path", "method", "headers", "queryParams"];

/// A rule's matches as `spec.route` has them, and why the rule must be closed.
#[derive(Default)]
pub(super) struct Matches {
    pub written: Vec<Value>,
    pub problem: Option<String>,
}

impl Matches {
    pub(super) fn read(matches: &Value, is_grpc: bool) -> Self {
        let mut all = Self::default();
        if !matches.is_null() && !matches.is_array() {
            all.refuse("`matches` is malformed".to_owned());
        }
        let any = [json!({})];
        for entry in Some(items(matches)).filter(|matches| !matches.is_empty()).unwrap_or(&any) {
            match entry.as_object().map(|entry| entry.keys().find(|member| !MEMBERS.contains(&member.as_str()))) {
                Some(None) => {}
                Some(Some(member)) => all.refuse(format!("`{member}` isn't supported in a match")),
                None => all.refuse("a match is malformed".to_owned()),
            }
            let mut written = if is_grpc { all.method(&entry["method"]) } else { all.path(&entry["path"]) };
            if !is_grpc {
                set(&mut written, "method", text(&entry["method"]));
            }
            set(&mut written, "headers", all.fields(&entry["headers"], str::to_ascii_lowercase));
            set(&mut written, "queryParameters", all.fields(&entry["queryParams"], str::to_owned));
            all.written.push(written);
        }
        all
    }

    /// What `ReplacePrefixMatch` replaces.
    pub(super) fn prefix(&self) -> Option<&str> {
        let first = self.written.first()?["prefix"].as_str()?;
        self.written.iter().all(|other| other["prefix"] == first).then_some(first)
    }

    fn refuse(&mut self, why: String) {
        self.problem.get_or_insert(why);
    }

    fn path(&mut self, path: &Value) -> Value {
        let value = path["value"].as_str().unwrap_or("/");
        match path["type"].as_str().unwrap_or("PathPrefix") {
            "RegularExpression" => return self.regex(value),
            _ if !value.starts_with('/') => self.refuse(format!("the path `{value}` doesn't start with `/`")),
            "Exact" => return json!({"exact": value}),
            "PathPrefix" => return json!({"prefix": value}),
            other => self.refuse(format!("paths of the type `{other}` aren't supported")),
        }
        json!({"regex": stand_in(value)})
    }

    fn regex(&mut self, pattern: &str) -> Value {
        let Some(why) = regex_error(pattern) else { return json!({"regex": pattern}) };
        self.refuse(why);
        json!({"regex": stand_in(pattern)})
    }

    /// A gRPC call has the path `/SERVICE/METHOD`.
    fn method(&mut self, method: &Value) -> Value {
        let (service, name) = (text(&method["service"]), text(&method["method"]));
        match (method["type"].as_str().unwrap_or("Exact"), service.trim_start_matches('.'), name) {
            ("Exact", "", "") => json!({}),
            ("Exact", "", name) => self.regex(&format!("/[^/]+/{}", regex::escape(name))),
            ("Exact", service, "") => json!({"prefix": format!("/{service}")}),
            ("Exact", service, name) => json!({"exact": format!("/{service}/{name}")}),
            ("RegularExpression", ..) => {
                let part = |pattern: &str| match pattern.trim_start_matches('^').trim_end_matches('$') {
                    "" => "[^/]+".to_owned(),
                    pattern => format!("(?:{pattern})"),
                };
                self.regex(&format!("/{}/{}", part(service), part(name)))
            }
            (other, ..) => {
                self.refuse(format!("methods of the type `{other}` aren't supported"));
                json!({})
            }
        }
    }

    /// Of those whose names are equal in their `normal` form, the first counts.
    fn fields(&mut self, fields: &Value, normal: fn(&str) -> String) -> Vec<Value> {
        let mut all: Vec<Value> = Vec::new();
        for field in items(fields) {
            let (name, value) = (normal(text(&field["name"])), text(&field["value"]));
            if all.iter().any(|earlier| earlier["name"] == name) {
                continue;
            }
            let kind = field["type"].as_str().unwrap_or("Exact");
            let problem = match kind {
                "Exact" => None,
                "RegularExpression" => regex_error(value),
                other => Some(format!("`{name}` can't be matched by the type `{other}`")),
            };
            let mut written = json!({"name": name, "value": if problem.is_some() { ".*" } else { value }});
            set(&mut written, "isRegex", kind != "Exact");
            all.push(written);
            if let Some(why) = problem {
                self.refuse(why);
            }
        }
        all
    }
}
