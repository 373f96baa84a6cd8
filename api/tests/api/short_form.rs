//! `upstream` and `routes`: what they expand to, and what is said about mistakes. The router compiles only the expansion.

use std::{mem::discriminant, time::UNIX_EPOCH};

use octelium_api::{
    Object,
    core::service::Spec,
    long_form,
    manifest::{self, Limits},
    scope,
    source::{Generated, Source},
    validate,
};
use proptest::{prelude::*, test_runner::RngSeed};

/// The valid spec with these members, or all that is wrong with it.
fn read(members: &str) -> Result<Spec, Vec<String>> {
    let text = format!("{{kind: Service, metadata: {{name: shop}}, spec: {{{}}}}}", members.replace('\n', " "));
    let object = match manifest::parse("case", &text, &Limits::default()) {
        Ok(mut documents) => documents.remove(0).object,
        Err(errors) => return Err(errors.iter().map(|error| format!("{}: {}", error.path, error.message)).collect()),
    };
    let violations = validate::check(&object, UNIX_EPOCH);
    match object {
        Object::Service(service) if violations.is_empty() => Ok(service.spec.unwrap_or_default()),
        _ => Err(violations.iter().map(ToString::to_string).collect()),
    }
}

fn cases(separator: &'static str) -> Vec<(&'static str, &'static str)> {
    let paragraphs = include_str!("../cases/short-form.txt").trim_end().split("\n\n");
    let cases: Vec<_> = paragraphs.filter_map(|case| case.split_once(separator)).collect();
    assert!(cases.len() > 5);
    cases
}

#[test]
fn a_short_form_expands_like_its_long_form() {
    for (short, long) in cases("\n= ") {
        let (short_spec, long_spec) = (read(short).expect(short), read(long).expect(long));
        assert!(long_form::is_short(&short_spec) && !long_form::is_short(&long_spec), "{short}");
        assert_eq!(long_form::expanded(&short_spec), long_form::expanded(&long_spec), "{short}");
    }
}

#[test]
fn a_mistake_is_reported_once_and_where_it_is_written() {
    let found = cases("\n! ").into_iter().map(|(members, start)| (members, start, read(members).expect_err(members)));
    let wrong: Vec<_> = found.filter(|(_, start, found)| found.len() != 1 || !found[0].starts_with(start)).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_route_expands_to_an_origin_or_is_refused_by_its_own_fields(
        url in r"(http://|https://|)(h|\[::1\])(:80|:443|:|)(/a|/|/\.\.|%2f|ä|@|\?|://){0,2}",
        path in r#"(/a|/B|/)(/a|/|\.|"|'|\\|ä){0,2}"#,
    ) {
        match read(&format!("routes: [{}]", serde_json::json!({ "path": path, "upstream": url }))) {
            Ok(spec) => {
                let route = octelium_api::config::effective(&long_form::expanded(&spec), "route-0").expect("its name");
                let origin = validate::url::upstream(octelium_api::config::upstream_urls(&route, "")[0].url);
                prop_assert!(origin.is_ok_and(|origin| matches!(origin.host_str(), Some("h" | "[::1]"))));
            }
            Err(found) => prop_assert!(found.iter().all(|line| line.starts_with("spec.routes[0].")), "{:?}", found),
        }
    }
}

#[test]
fn a_record_tells_by_its_name_what_a_policy_stood_for() {
    let routed = "upstream: 'h:80', allow: {}, require: [{readOnly: true}],
                  routes: [{path: /a, allow: {}, require: [{readOnly: true}]}]";
    let of_models = "config: {llm: {providers: [{type: VLLM, url: 'http://h', allow: {}}]}}";
    let mut all = Vec::from_iter(scope::grant_policy(&["shop".to_owned()]));
    all.extend([routed, of_models].iter().flat_map(|members| long_form::policies(&read(members).unwrap())));
    assert_eq!(all.len(), 6);

    for Generated { policy, source } in all {
        let recorded = Source::of_recorded("Service", &policy.name);
        assert_eq!(discriminant(&recorded), discriminant(&source), "{}", policy.name);
        assert_eq!(recorded.is_service_allow(), source.is_service_allow(), "{}", policy.name);

        let lookalike =
            format!("upstream: 'h:80', authorization: {{inlinePolicies: [{{name: '{}', spec: {{}}}}]}}", policy.name);
        let refusal = read(&format!("{lookalike}, require: [{{readOnly: true}}]")).unwrap_err().concat();
        assert!(refusal.starts_with("spec.authorization.inlinePolicies[0].name: not a name"), "{refusal}");
    }
    for name in ["", "allow", "require", "grants", "team", "anonymous"] {
        assert_eq!(Source::of_recorded("Service", name), Source::Written);
    }
}

#[test]
fn third_parties_get_no_headers_from_a_namespace() {
    let header = serde_json::json!({ "addRequestHeaders": [{ "key": "X-Internal", "value": "yes" }] });
    let document = serde_json::json!({ "spec": { "defaults": { "rateLimit": "1/s", "header": header } } });
    let namespace = manifest::from_json(octelium_api::Kind::Namespace, &document).unwrap();

    for (members, has_header) in [
        ("upstream: 'h:80'", true),
        ("upstream: 'h:80', mode: LLM", false),
        ("upstream: 'h:80', mode: MCP", false),
        ("upstream: 'h:80', config: {http: {a2a: {}}}", false),
        ("egress: [a.org]", false),
    ] {
        let inherited = long_form::namespace::inherited(&read(members).unwrap(), &namespace).unwrap();
        assert_eq!((inherited.rate_limit.as_str(), inherited.header.is_some()), ("1/s", has_header), "{members}");
    }
}
