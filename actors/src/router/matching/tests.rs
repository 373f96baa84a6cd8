use std::{cmp::Reverse, collections::HashMap};

use octelium_api::{Kind, Object, manifest};
use octelium_consensus::Stored;
use serde_json::{Value, json};

use super::*;
use crate::subject::Resource;

const HOSTS: [&str; 5] = ["a.x.org", "b.a.x.org", "c.x.org", "x.org", "other.net"];
const PATHS: [&str; 9] = ["/", "/a", "/a/", "/A", "/ab", "/a/b", "/a/b/", "/a/b/c", "/b"];

/// A Service of the Kubernetes object `namespace/name`, with no more than the table reads.
fn service(object: &str, kind: &str, spec: Value) -> Arc<Route> {
    let document = json!({ "kind": "Service", "metadata": { "name": object.replace('/', "-") }, "spec": spec });
    let mut resource = manifest::from_json(Kind::Service, &document).unwrap();
    resource.metadata_mut().name = object.replace('/', "-");
    let labels = [("kubernetes-object", object), ("kubernetes-kind", kind)];
    resource.metadata_mut().system_labels.extend(labels.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let Object::Service(written) = &resource else { panic!("a Service") };
    let (spec, mut violations) = (written.spec.as_ref().unwrap(), Vec::new());
    let routing = Routing::compile(spec, (None, &HashMap::new()), &mut violations);
    assert!(violations.is_empty(), "{violations:?}");
    Arc::new(Route {
        routing: routing.map(|routing| Box::new(routing.owned_by(&resource, None))),
        access: if spec.is_anonymous { Access::Anonymous } else { Access::Session },
        uid_number: 0,
        anonymous_use_unix: Default::default(),
        reference: resource.reference().into(),
        service: Resource::new(Arc::new(Stored { object: resource, sealed: None, created_index: 0 })),
        ..crate::tests::route()
    })
}

/// A view with one TLS port, whose listeners are named by their positions.
fn gateway(kind: &str, hostnames: &[&str]) -> Routes {
    let listener = |(at, hostname): (usize, &&str)| json!({ "name": format!("l{at}"), "port": 443, "localPort": 1, "isTLS": true, "hostname": hostname });
    let listeners: Value = hostnames.iter().enumerate().map(listener).collect();
    let mut routes = Routes::empty("example.com");
    routes.offers_login = true;
    routes.ports.add(&service("ns/web", kind, json!({ "listeners": listeners })));
    routes
}

/// `block` needs no parents if it is for the first listener.
fn route(object: &str, is_open: bool, mut block: Value) -> Arc<Route> {
    if block["parents"].is_null() {
        block["parents"] = json!([{ "service": "ns-web", "listeners": ["l0"] }]);
    }
    if block["rules"].is_null() {
        block["rules"] = json!([{}]);
    }
    service(object, "HTTPRoute", json!({ "isAnonymous": is_open, "route": block }))
}

fn find(routes: &Routes, host: &str, search: &Search<'_>) -> Option<(String, usize)> {
    let found = routes.site(routes.ports.get(1)?, host).ok()?.find(search)?;
    Some((found.routing.object.to_string(), found.position))
}

fn object_at(routes: &Routes, host: &str, path: &str) -> String {
    let search = Search { method: &Method::GET, path, query: "", headers: &Headers::new() };
    find(routes, host, &search).unwrap_or_default().0
}

struct Dice(u64);

impl Dice {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    fn matcher(&mut self) -> Value {
        let mut written = match self.below(5) {
            0 => json!({ "exact": self.of(&PATHS) }),
            1 => json!({ "regex": self.of(&["/a.*", "/a/b.*", "/.*"]) }),
            _ => json!({ "prefix": self.of(&PATHS) }),
        };
        written["method"] = self.of(&["", "", "GET", "POST"]).into();
        for (member, name) in [("headers", "X-Color"), ("queryParameters", "color")] {
            let fields = (self.below(4) == 0).then(|| json!({ "name": name, "value": self.of(&["red", "blue"]) }));
            written[member] = fields.into_iter().collect();
        }
        written
    }

    fn block(&mut self) -> Value {
        let mut rules = Vec::new();
        for index in 0..=self.below(3) {
            let matches: Value = (0..=self.below(2)).map(|_| self.matcher()).collect();
            rules.push(json!({ "index": index, "matches": matches }));
        }
        let hostnames: Value =
            (0..self.below(3)).map(|_| self.of(&["a.x.org", "*.x.org", "*.a.x.org", "*.org"])).collect();
        let listeners: Value = (0..=self.below(3)).map(|_| self.of(&["l0", "l1", "l2"])).collect();
        let (parents, created) = (json!([{ "service": "ns-web", "listeners": listeners }]), self.below(3));
        json!({ "parents": parents, "hostnames": hostnames, "rules": rules, "createdAt": format!("2026-01-01T00:00:0{created}Z") })
    }
}

/// How specific a host name is for `host`; `None` if it doesn't cover it.
fn specificity(hostname: &str, host: &str) -> Option<usize> {
    match hostname.strip_prefix('*') {
        Some(end) => host.ends_with(end).then_some(end.len()),
        None if hostname.is_empty() => Some(0),
        None => (hostname == host).then_some(usize::MAX),
    }
}

fn list<'v>(value: &'v Value, member: &str) -> &'v [Value] {
    value[member].as_array().unwrap()
}

/// The standard's words: of all matches that hold, the first in its order.
fn naive(
    blocks: &[(String, &Value)],
    listener: &str,
    [host, method, path, color]: [&str; 4],
) -> Option<(String, usize)> {
    let mut all = Vec::new();
    for (object, block) in blocks {
        let hostnames = list(block, "hostnames");
        let named = hostnames.iter().filter_map(|hostname| specificity(hostname.as_str().unwrap(), host)).max();
        let Some(named) = named.or(hostnames.is_empty().then_some(0)) else { continue };
        if !list(&block["parents"][0], "listeners").contains(&json!(listener)) {
            continue;
        }
        for (position, rule) in list(block, "rules").iter().enumerate() {
            for matcher in list(rule, "matches") {
                let text = |member: &str| matcher[member].as_str();
                let of_path = match (text("exact"), text("regex")) {
                    (Some(exact), _) => (exact == path).then_some(usize::MAX),
                    (_, Some(regex)) => path.starts_with(regex.trim_end_matches(".*")).then_some(regex.len()),
                    _ => {
                        let prefix = text("prefix").unwrap().trim_end_matches('/');
                        (path == prefix || path.starts_with(&format!("{prefix}/"))).then_some(prefix.len())
                    }
                };
                let (wanted, fields) =
                    (text("method").unwrap(), ["headers", "queryParameters"].map(|it| list(matcher, it)));
                let holds = ["", method].contains(&wanted) && fields.concat().iter().all(|it| it["value"] == color);
                if let Some(of_path) = of_path.filter(|_| holds) {
                    let rank = Reverse((named, of_path, !wanted.is_empty(), fields.map(<[Value]>::len)));
                    all.push((rank, block["createdAt"].as_str(), object, position));
                }
            }
        }
    }
    all.into_iter().min().map(|(.., object, position)| (object.clone(), position))
}

#[test]
fn the_table_finds_what_a_sort_of_all_matches_finds_while_routes_come_and_go() {
    let hostnames = ["", "*.x.org", "a.x.org"];
    for seed in 0..12 {
        let (mut dice, mut routes) = (Dice(seed), gateway("Gateway", &hostnames));
        let mut present = HashMap::<String, (Arc<Route>, Value)>::new();
        for _ in 0..30 {
            let published = (routes.clone(), object_at(&routes, "a.x.org", "/a/b"));
            let object = format!("ns/r{}", dice.below(10));
            if let Some((old, _)) = present.remove(&object) {
                routes.matches.remove(&old);
            }
            if dice.below(4) > 0 {
                let block = dice.block();
                let new = route(&object, true, block.clone());
                routes.matches.add(&new);
                present.insert(object, (new, block));
            }
            assert_eq!(
                object_at(&published.0, "a.x.org", "/a/b"),
                published.1,
                "seed {seed}: an older view has changed"
            );
            let blocks: Vec<_> = present.iter().map(|(object, (_, block))| (object.clone(), block)).collect();
            for _ in 0..20 {
                let asked = [dice.of(&HOSTS), dice.of(&["GET", "POST"]), dice.of(&PATHS), dice.of(&["red", "blue"])];
                let [host, method, path, color] = asked;
                let listener = (0..hostnames.len()).max_by_key(|at| specificity(hostnames[*at], host)).unwrap();
                let mut headers = Headers::new();
                headers.append("x-color", &http::HeaderValue::from_static(color));
                let (method, query): (Method, _) = (method.parse().unwrap(), format!("a=1&color={color}&color=green"));
                let found = find(&routes, host, &Search { method: &method, path, query: &query, headers: &headers });
                assert_eq!(found, naive(&blocks, &format!("l{listener}"), asked), "seed {seed}: {asked:?}");
            }
        }
        present.values().for_each(|(route, _)| routes.matches.remove(route));
        assert!(routes.matches.is_empty(), "seed {seed}");
    }
}

#[test]
fn an_ingress_keeps_its_hosts_and_its_wildcard_is_one_label() {
    let mut routes = gateway("IngressClass", &["", "a.x.org"]);
    for (object, hostname, matcher, is_default) in [
        ("ns/named", Some("a.x.org"), json!({ "prefix": "/api/users" }), false),
        ("ns/regex", Some("a.x.org"), json!({ "regex": "(?i)(?:/api).*" }), false),
        ("ns/wildcard", Some("*.x.org"), json!({ "prefix": "/w" }), false),
        ("ns/wildcards-default", Some("*.x.org"), json!({}), true),
        ("ns/any", None, json!({ "prefix": "/w" }), false),
        ("ns/default", None, json!({}), true),
    ] {
        let (hostnames, rules) = (Vec::from_iter(hostname), json!([{ "matches": [matcher] }]));
        let block = json!({ "hostnames": hostnames, "rules": rules, "isIngress": true, "isDefault": is_default });
        routes.matches.add(&route(object, true, block));
    }
    for (host, path, object) in [
        ("a.x.org", "/api/users/1", "ns/named"),
        ("a.x.org", "/APIs", "ns/regex"),
        ("a.x.org", "/w", ""),
        ("b.x.org", "/w", "ns/wildcard"),
        ("b.x.org", "/", "ns/wildcards-default"),
        ("c.b.x.org", "/w", "ns/any"),
        ("c.b.x.org", "/", "ns/default"),
    ] {
        assert_eq!(object_at(&routes, host, path), object, "{host}{path}");
    }
    assert!(!routes.ports.get(1).unwrap().is_misdirected("b.x.org", "a.x.org"));
}

#[test]
fn a_host_with_a_log_in_is_its_owners_alone() {
    let mut routes = gateway("Gateway", &["", "own.x.org"]);
    let at = |hostname: &str, prefix: &str, second: u8| {
        let parents = json!([{ "service": "ns-web", "listeners": ["l0", "l1"] }]);
        let (rules, created) = (json!([{ "matches": [{ "prefix": prefix }] }]), format!("2026-01-01T00:00:0{second}Z"));
        json!({ "parents": parents, "hostnames": [hostname], "rules": rules, "createdAt": created })
    };
    let state = |routes: &Routes, host: &str| {
        (
            routes.has_route_login(host, 443),
            ["/", "/late", "/admin"].map(|path| object_at(routes, host, path)).join(" "),
        )
    };
    routes.matches.add(&route("all/wildcard", false, at("*.x.org", "/", 0)));
    routes.matches.add(&route("shop/first", true, at("a.x.org", "/first", 1)));
    routes.matches.add(&route("late/guarded", false, at("a.x.org", "/late", 2)));
    assert_eq!(state(&routes, "a.x.org"), (false, "all/wildcard late/guarded all/wildcard".to_owned()));
    assert!(!routes.has_route_login("b.x.org", 443) && routes.has_route_login("own.x.org", 443));
    routes.matches.add(&route("shop/admin", false, at("a.x.org", "/admin", 3)));
    assert_eq!(state(&routes, "a.x.org"), (true, "  shop/admin".to_owned()));
    assert!(!routes.has_route_login("a.x.org", 8443));
}

#[test]
fn case_and_a_last_slash_evade_no_guarded_regex() {
    let mut routes = gateway("Gateway", &[""]);
    routes.matches.add(&route("ns/open", true, json!({})));
    routes.matches.add(&route("ns/admin", false, json!({ "rules": [{ "matches": [{ "regex": "/admin/[a-z]+" }] }] })));
    let site = routes.site(routes.ports.get(1).unwrap(), "x.org").unwrap();
    for (path, is_evasive) in [("/ADMIN/x", true), ("/admin/x/", true), ("/admin/x", false), ("/Other/", false)] {
        let search = Search { method: &Method::GET, path, query: "", headers: &Headers::new() };
        let found = site.find(&search).unwrap();
        assert_eq!(found.has_twin && site.is_evaded(&found, &search), is_evasive, "{path}");
    }
}

#[test]
fn the_regexes_of_a_route_have_a_budget() {
    let faults = |count: usize| {
        let mut matches = vec![json!({ "regex": "/[äö]" }); count];
        matches.push(json!({ "prefix": "/" }));
        let spec = json!({ "route": { "rules": [{ "matches": matches }] } });
        let document = json!({ "kind": "Service", "metadata": { "name": "a" }, "spec": spec });
        let Ok(Object::Service(service)) = manifest::from_json(Kind::Service, &document) else { panic!("a Service") };
        let mut violations = Vec::new();
        Routing::compile(service.spec.as_ref().unwrap(), (None, &HashMap::new()), &mut violations);
        violations.len()
    };
    assert_eq!([faults(64), faults(70)], [0, 70]);
}
