//! Holds `reach.txt` to the code, so that no new route or translation opens a stored DENY rule unnoticed.

use std::collections::BTreeSet;

use octelium_llm::{Protocol, Recognized};
use octelium_translate::way;

use crate::support::{PROTOCOLS, target};

const ENDPOINTS: &str = include_str!("../../../llm/src/endpoint.rs");
/// A test of the preview generates this page.
const CHANGES: &str = include_str!("../../../../../docs/src/details/changes.md");
const ADVICE: &str = "a stored DENY rule may rely on its refusal, so follow the comment in reach.txt";

fn rows() -> impl Iterator<Item = Vec<&'static str>> {
    let lines = include_str!("reach.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_whitespace().collect())
}

#[test]
fn each_endpoint_has_a_row() {
    let (_, variants) = ENDPOINTS.split_once("pub enum Endpoint {\n").unwrap();
    let lines = variants.lines().take_while(|line| *line != "}").map(str::trim);
    let names = lines.filter(|line| line.starts_with(char::is_uppercase)).map(|line| line.trim_end_matches(','));
    // `Other` has no path of its own. Only `passRoutes` opens it, and it is never translated.
    for name in names.filter(|name| *name != "Other") {
        assert!(rows().any(|row| row[0] == name), "`{name}` is new: {ADVICE}");
    }
}

#[test]
fn a_route_reaches_a_provider_only_for_a_reason() {
    let mut listed = BTreeSet::new();
    let mut reached = BTreeSet::new();
    for row in rows() {
        let [endpoint, name, method, path, providers, reason @ ..] = row.as_slice() else { panic!("{row:?}") };
        match reason {
            ["0.5.0" | "passThrough"] => {}
            ["preview", words @ ..] if !words.is_empty() && CHANGES.contains(&words.join(" ")) => {}
            _ => panic!("{row:?} has no valid reason"),
        }

        let route = Recognized::of(method, path, Protocol::OpenAi).unwrap();
        assert_eq!(format!("{:?}", route.endpoint), *endpoint);
        assert_eq!(route.endpoint.names().0, *name, "stored rules know {path} by its old name");

        let describe = |provider: &str| format!("{method} {path} to {provider}");
        let served = PROTOCOLS.into_iter().filter(|protocol| way(&route, target(*protocol).provider).is_ok());
        reached.extend(served.map(|protocol| describe(protocol.name())));
        listed.extend(providers.split(',').filter(|provider| *provider != "-").map(describe));
    }

    let new = Vec::from_iter(reached.difference(&listed));
    assert!(new.is_empty(), "{new:?} is new: {ADVICE}");
    let gone = Vec::from_iter(listed.difference(&reached));
    assert!(gone.is_empty(), "take {gone:?} out of reach.txt");
}
