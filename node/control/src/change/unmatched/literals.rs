//! The names with which CEL compares a request. It compares spellings, so it may bind nothing, or only one way to a thing.
//!
//! The text is searched for the usual forms of a comparison. Others aren't judged.

use std::{collections::BTreeSet, sync::LazyLock};

use octelium_actors::router::inventory::Presence;
use octelium_api::{conditions::Part, selector::List, suggest, team::covers};
use regex::Regex;

use super::{Among, Fault, Finding};

const PROTOCOLS: [&str; 5] = ["mcp", "llm", "a2a", "openapi", "grpc"];
/// How many other names one warning has.
const NAMED_MAX: usize = 3;

/// A name in an expression.
struct Literal<'t> {
    /// What it is compared with, after `ctx.request.`.
    field: &'t str,
    /// With a `*` after it for `startsWith`.
    name: String,
    /// Whether the expression holds for that name, and not for all others.
    is_wanted: bool,
}

/// A quick test, before any Service is read.
pub(super) fn may_have_any(text: &str) -> bool {
    let has_protocol = PROTOCOLS.iter().any(|protocol| text.contains(&format!("ctx.request.{protocol}")));
    has_protocol || !literals(text).is_empty()
}

fn literals(text: &str) -> Vec<Literal<'_>> {
    static COMPARISON: LazyLock<Regex> = LazyLock::new(|| {
        let name = r#"(?:"[^"\\]+"|'[^'\\]+')"#;
        let field = r"ctx\.request\.(llm\.model|mcp\.(?:tool|name|server)|http\.(?:host|path|method))";
        let after = format!(r"{field}(?:\s*[=!]=\s*{name}|\s+in\s*\[(?:\s*{name}\s*,?)+|\.startsWith\({name}\))");
        Regex::new(&format!(r"{after}|{name}\s*[=!]=\s*{field}")).expect("it is valid")
    });

    let mut all = Vec::new();
    for captures in COMPARISON.captures_iter(text) {
        let (Some(whole), Some(field)) = (captures.get(0), captures.get(1).or(captures.get(2))) else { continue };
        let before = text[..whole.start()].trim_end();
        // What goes on compares something else, as `model.lowerAscii()` and `"gpt-" + version` do.
        if text[whole.end()..].trim_start().starts_with(['.', '+']) || before.ends_with('+') {
            continue;
        }

        // Inside a negated bracket, the search can't tell which terms are negated.
        let is_wanted = !(whole.as_str().contains("!=") || before.ends_with('!') || before.contains("!("));
        let end = if whole.as_str().contains(".startsWith(") { "*" } else { "" };
        let names = whole.as_str().split(['"', '\'']).skip(1).step_by(2);
        all.extend(names.map(|name| Literal { field: field.as_str(), name: [name, end].concat(), is_wanted }));
    }
    all
}

pub(super) fn check(among: &Among<'_>, part: &Part<'_>, text: &str) -> Vec<Finding> {
    let finding = |fault, message| Finding { fault, path: part.path.clone(), message };
    let mut found = Vec::new();
    let is_served = |protocol: &str| protocol == "http" || among.inventories.iter().any(|it| it.serves(protocol));
    for protocol in PROTOCOLS.into_iter().filter(|_| among.is_own && part.path.ends_with(".when")) {
        if !is_served(protocol) && text.contains(&format!("ctx.request.{protocol}")) {
            let message = format!("no request to this Service has `ctx.request.{protocol}`");
            found.push(finding(Fault::NeverMatches, message));
        }
    }

    let all = literals(text);
    let expression = Expression { among, part, all: &all };
    for literal in all.iter().filter(|literal| is_served(literal.field.split('.').next().unwrap_or_default())) {
        match expression.never_matches(literal) {
            Some(message) => found.push(finding(Fault::NeverMatches, message)),
            None => found.extend(expression.misses(literal).map(|message| finding(Fault::MissesAliases, message))),
        }
    }
    found
}

struct Expression<'e, 's> {
    among: &'e Among<'s>,
    part: &'e Part<'e>,
    all: &'e [Literal<'e>],
}

impl Expression<'_, '_> {
    fn never_matches(&self, Literal { field, name, .. }: &Literal<'_>) -> Option<String> {
        let among = self.among;
        let servers = || among.inventories.iter().flat_map(|it| it.servers());
        let is_missing = |list, name: &str| among.presence(list, name) == Presence::Missing;
        match *field {
            "llm.model" if is_missing(List::Models, name) => Some(among.lack(List::Models, name)),
            "llm.model" if !name.ends_with('*') && !among.inventories.iter().any(|it| it.takes_model(name)) => {
                Some(format!("no caller asks for a model by the name `{name}`; {}", self.advice(List::Models, name)))
            }
            "mcp.tool" => {
                let in_full = || servers().map(|server| [&server.prefix, name.as_str()].concat());
                let is_listed = in_full().any(|tool| among.presence(List::Tools, &tool) == Presence::Present);
                match servers().find(|server| !server.prefix.is_empty() && name.starts_with(&*server.prefix)) {
                    Some(server) if !is_listed => Some(format!(
                        "`ctx.request.mcp.tool` lacks the prefix `{0}`, so this matches only a tool that clients know as `{0}{name}`; \
                         if they know it as `{name}`, {1}",
                        server.prefix,
                        self.advice(List::Tools, name)
                    )),
                    _ => in_full()
                        .all(|tool| is_missing(List::Tools, &tool))
                        .then(|| format!("no server has a tool `{name}`")),
                }
            }
            // It is also the name of a prompt, or the URI of a resource.
            "mcp.name" if !name.contains([':', '/', '*']) && !servers().any(|it| name.starts_with(&*it.prefix)) => {
                is_missing(List::Tools, name).then(|| among.lack(List::Tools, name))
            }
            "mcp.server" if among.is_own && !name.ends_with('*') && !servers().any(|it| *it.name == **name) => {
                let hint = suggest::did_you_mean(name, servers().map(|server| &*server.name));
                Some(format!("`mcp.servers` has no `{name}`{hint}"))
            }
            "http.host" if among.is_own && !name.ends_with('*') && is_missing(List::Hosts, name) => {
                let has_egress = among.inventories.iter().any(|it| !it.names(List::Hosts).is_empty());
                has_egress.then(|| among.lack(List::Hosts, name))
            }
            "http.method" if name.contains(|letter: char| letter.is_ascii_lowercase()) && !name.ends_with('*') => {
                let advice = self.advice(List::Methods, &name.to_ascii_uppercase());
                Some(format!("clients send methods in upper case, and not `{name}`; {advice}"))
            }
            "http.path" if !name.starts_with(['/', '*']) => {
                let path = name.trim_end_matches('*');
                Some(format!(
                    "every path begins with `/`, and `{path}` doesn't; {}",
                    self.advice(List::Paths, &format!("/{path}"))
                ))
            }
            _ => None,
        }
    }

    /// The other names of a restricted thing, unless the expression has them too.
    fn misses(&self, Literal { field, name, is_wanted }: &Literal<'_>) -> Option<String> {
        let inventories = self.among.inventories.iter().filter(|_| *is_wanted && self.part.restricts);
        let (list, name, mut others): (_, _, BTreeSet<_>) = match *field {
            "llm.model" => {
                (List::Models, name.as_str(), inventories.flat_map(|it| it.aliases_of_model(name)).collect())
            }
            "http.path" if self.among.is_own => {
                let path = name.trim_end_matches(['*', '/']);
                (
                    List::Paths,
                    path,
                    inventories.flat_map(|it| it.aliases_of_path(path)).filter(|_| !path.is_empty()).collect(),
                )
            }
            _ => return None,
        };
        let written: Vec<_> = self.all.iter().filter(|it| it.field == *field).map(|it| it.name.clone()).collect();
        others.retain(|other| !covers(&written, other) && !covers(&written, &format!("{other}/")));

        let named = Vec::from_iter(others.into_iter().take(NAMED_MAX)).join("` or `");
        let noun = list.noun();
        (!named.is_empty()).then(|| {
            format!(
                "it doesn't bind the {noun} `{name}` when that is reached as `{named}`; {}",
                self.advice(list, name)
            )
        })
    }

    fn advice(&self, list: List, name: &str) -> String {
        let written = list.written(&[name]);
        match self.part.is_of_requirement {
            true if self.part.path.ends_with(".when") => format!("use `{written}`"),
            true => format!("use a requirement with `{written}`"),
            false => format!("use `select: {{{written}}}`"),
        }
    }
}
