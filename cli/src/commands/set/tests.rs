//! The commands have every field of every noun, and each field reads back what it has written.

use clap::CommandFactory;
use octelium_api::{Kind, Object, manifest};
use octelium_nouns::{ALL, Context, Draft, Error, Input, Noun, Outcome};
use serde_json::json;

use crate::commands::Arguments;

/// The least that each noun is created with, and new values for its fields.
const CASES: &[(&str, &str, &str)] = &[
    (
        "service",
        "upstream=http://a",
        "upstream=http://b,http://c route=/x=http://b,/x=http://c open-route=/hook web=true mcp=true a2a=true \
      secret=token rate-limit=1/second policy=p hostname=a.test openapi=doc mark=a,b",
    ),
    (
        "service",
        "upstream=http://a",
        "upstream=http://b=95,http://c=5 route=/x=http://b/v1=1,/x=http://c/v1=2 standby=http://s circuit-breaker=true \
      timeout=30s price=0.002 metered=true group-rate-limit=pro=100/second,free=1/second",
    ),
    ("service", "upstream=http://a secret=token", "secret-header=X-Key secret-user=ann"),
    ("service", "upstream=http://a openapi=doc", "public-docs=true"),
    ("service", "upstream=http://a a2a=true", "a2a-endpoint=/rpc a2a-card=/card.json"),
    ("service", "mcp-server=aa=http://a", "mcp-server=aa=http://b,bb=http://c"),
    ("service", "egress=pip", "egress=pip,github,npm,cargo,go,a.test writable=true approve-writes=true"),
    ("route", "upstream=http://a", "upstream=http://b anonymous=true with-secret=true rate-limit=1/second"),
    (
        "route",
        "upstream=http://a",
        "upstream=http://b=0,http://c=1 standby=http://s timeout=500ms secret=token price=0.01 deprecated=2027-01-31 \
      request-header=X-A=b=c remove-request-header=X-B response-header=X-C=d remove-response-header=X-D,X-E",
    ),
    ("route", "secret=token", "secret-header=X-Key secret-user=ann"),
    ("route", "deprecated=2027-01-31", "sunset=2027-07-31 deprecation-link=https://a.test"),
    ("server", "url=http://a", "url=http://b secret=token personal=true tool=a,b* forward-header=x-a"),
    ("server", "url=http://a secret=token", "secret-header=X-Key secret-user=ann"),
    (
        "provider",
        "type=vllm",
        "type=ollama url=http://b secret=key model=llama-* price=1/2 targets-only=true record-content=true not-after=a,b \
      estimate-prices=true",
    ),
    ("provider", "type=vllm", "pass-route=a,b pass-beta=a-1,b-2"),
    ("model", "target=vllm/a", "target=vllm/a,vllm/b fallback=vllm/c,vllm/d price=0.25/2"),
    (
        "requirement",
        "mark=a",
        "approval=true mark=b read-only=true writes=true marked=a,b model=a,b* tool=t operation=o host=a.test path=/a method=PUT",
    ),
    ("requirement", "approval=true", "approver=g"),
    ("guard", "block=secrets", "block=secrets,email redact=credit-card,us-ssn responses=true model=a tool=t"),
    ("ratelimit", "rate=1/second", "rate=20/5minutes model=a tool=t operation=o host=a.test path=/a method=PUT"),
    (
        "key",
        "service=ai expire-at=1970-02-01",
        "service=ai,b.team expire-at=1970-03-01T00:00:00Z model=a* tool=t administer=true \
      group=g budget=5/day rate-limit=5/second policy=p payer=g team=t without-roles=true",
    ),
    ("key", "user=ann expire-in=1d", "user=bob"),
    (
        "budget",
        "total=1/day",
        "total=2/week per-user=1/day per-end-user=1/day group=g user=u key=k team=t model=m service=s \
      warn-at=80,95 ceiling=true zone=UTC",
    ),
    ("budget", "total=1requests/day", "total=2requests/week per-user=1requests/day"),
    ("user", "type=human", "type=workload group=a,b email=a@b.test policy=p role=people"),
    ("group", "", "policy=p role=read-only"),
    (
        "team",
        "",
        "owner=a owner-group=a member=a member-group=a viewer=a viewer-group=a share=ai upstream=a.test \
      allow-people=true allow-anonymous=true budget=5/month owners-manage-members=true per-member=1/month",
    ),
    ("team", "share=ai", "model=a,b*"),
    (
        "identityprovider",
        "issuer=https://a admit=all client-id=a secret=a",
        "issuer=https://b admit=true client-id=b secret=b group=a,b=B known-users=true display-name=A scope=a,b trusted-ca=a",
    ),
    ("identityprovider", "google=a.test client-id=a secret=a", "google=b.test"),
    ("identityprovider", "github=a client-id=a secret=a", "github=b client-id=b github-url=https://a"),
    (
        "identityprovider",
        "entra=11111111111111111111111111111111 client-id=a secret=a",
        "entra=22222222-2222-2222-2222-222222222222 email-domain=a.test",
    ),
    ("policy", "allow=a", "allow=a,b deny=c"),
    (
        "namespace",
        "",
        "rate-limit=1/second cors-origin=https://a.test cors-credentials=true request-header=X-A=b \
      remove-request-header=X-B response-header=X-C=d remove-response-header=X-D",
    ),
    (
        "credential",
        "user=a type=auth-token session-type=client",
        "user=b type=access-token session-type=clientless one-time=true \
      max-authn=5 policy=p expire-at=1970-03-01T00:00:00Z",
    ),
    ("notifier", "url=http://a", "url=http://b event=budget-spent format=slack signing-secret=s"),
    ("notifier", "secret=a", "secret=b"),
];
/// For each noun that has these fields.
const SHARED: &str = "description=a allow-group=a,b allow-user=a allow-team=a allow-everyone=true";

fn input(words: &'static str) -> Input {
    let mut input = Input::default();
    for (field, values) in words.split(' ').filter_map(|word| word.split_once('=')) {
        input.set(field, values.split_terminator(',').map(str::to_owned).collect());
    }
    input
}

fn service(spec: serde_json::Value) -> Object {
    manifest::from_json(Kind::Service, &json!({ "metadata": { "name": "it" }, "spec": spec })).unwrap()
}

/// The resources after a change, the noun's own first.
fn stored(before: &[Object], outcome: Result<Outcome, Error>) -> Vec<Object> {
    let writes = outcome.unwrap().writes;
    let untouched = before.iter().filter(|object| writes.iter().all(|write| write.stored.as_ref() != Some(*object)));
    writes.iter().filter_map(|write| write.wanted.as_ref()).chain(untouched).cloned().collect()
}

fn open(noun: &'static Noun, all: &[Object]) -> Draft {
    let mut draft =
        if noun.is_part() { Draft::open_part(noun, &all[0], "it").unwrap() } else { Draft::open(noun, &all[0]) };
    draft.context = Context { related: all.to_vec(), ..Context::default() };
    draft
}

#[test]
fn set_takes_what_create_takes() {
    let root = Arguments::command();
    let [create, set] = ["create", "set"].map(|verb| root.find_subcommand(verb).unwrap());
    let flags = |verb: &clap::Command, noun: &str| -> Vec<String> {
        verb.find_subcommand(noun)
            .unwrap()
            .get_arguments()
            .filter_map(|flag| flag.get_long().map(str::to_owned))
            .collect()
    };

    for noun in ALL {
        assert!(
            noun.fields().all(|field| flags(create, noun.name).iter().any(|flag| flag == field.name)),
            "{}",
            noun.name
        );
    }

    let of_tokens = ["rotate", "overlap", "end-sessions", "from-file", "sha256", "personal"];
    for noun in create.get_subcommands().map(clap::Command::get_name) {
        assert!(flags(create, noun).iter().any(|flag| flag == "dry-run"), "{noun}");
        for flag in flags(create, noun) {
            assert!(
                flags(set, noun).contains(&flag) || of_tokens.contains(&flag.as_str()),
                "set {noun} lacks --{flag}"
            );
        }
    }
}

#[test]
fn every_field_is_set_read_and_removed() {
    // These have no value to read back.
    let mut tested = vec![("key", "expire-in"), ("credential", "expire-in"), ("model", "secret")];
    // No Service with models is made from this noun.
    tested.extend([("service", "estimate-prices"), ("service", "disable-auto-caching")]);
    for (name, least, more) in CASES {
        let noun = Noun::named(name).unwrap();
        let holder = match *name {
            "route" | "requirement" | "ratelimit" => Some(service(json!({ "upstream": "http://a" }))),
            "model" | "guard" => {
                Some(service(json!({ "allow": {}, "config": { "llm": { "providers": [{ "type": "VLLM" }] } } })))
            }
            _ => None,
        };
        let draft = if noun.is_part() {
            Draft::new_part(noun, "it", holder.as_ref(), "it").unwrap()
        } else {
            Draft::new(noun, "it")
        };
        let created = stored(&[], draft.write(&input(least)));

        for word in more.split(' ').chain(SHARED.split(' ')) {
            let mut change = input(word);
            let Some(field) = noun.fields().find(|field| change.has(field.name)) else { continue };
            let changed = stored(&created, open(noun, &created).write(&change));
            assert_eq!(open(noun, &changed).get(field).unwrap(), change.list(field.name), "{name} {word}");
            tested.push((noun.name, field.name));

            change.set(field.name, open(noun, &created).get(field).unwrap());
            let mut restored = stored(&changed, open(noun, &changed).write(&change));
            if let (Object::Service(now), Object::Service(first)) = (&mut restored[0], &created[0]) {
                // An emptied `allow` stays.
                let had_none = first.spec.as_ref().unwrap().allow.is_none();
                now.spec.as_mut().unwrap().allow.take_if(|allow| had_none && *allow == Default::default());
            }
            let yaml = |all: &[Object]| Vec::from_iter(all.iter().map(octelium_api::portable::yaml));
            assert_eq!(yaml(&restored), yaml(&created), "{name} {word}");
        }
    }

    for noun in ALL {
        noun.fields()
            .for_each(|field| assert!(tested.contains(&(noun.name, field.name)), "{} {}", noun.name, field.name));
    }
}

#[test]
fn a_new_provider_estimates_unless_it_is_told_not_to_or_the_cluster_is_older() {
    use octelium_api::level::Level;

    for (level, words, expected) in [
        (Level::ESTIMATES, "type=vllm", json!(true)),
        (Level::ESTIMATES, "type=vllm estimate-prices=false", json!(null)),
        (Level::METERING, "type=vllm", json!(null)),
        (Level::METERING, "type=vllm estimate-prices=true", json!(true)),
    ] {
        let mut draft = Draft::new_part(&octelium_nouns::PROVIDER, "it", None, "it").unwrap();
        draft.context.level = level;
        let written = manifest::to_json(draft.write(&input(words)).unwrap().own());
        assert_eq!(written["spec"]["config"]["llm"]["providers"][0]["estimatePrices"], expected, "{level} {words}");
    }
}

#[test]
fn a_service_estimates_for_all_its_providers() {
    let noun = &octelium_nouns::SERVICE;
    let change = |all: &[Object], words| open(noun, all).write(&input(words));
    let upstream = json!({ "url": "http://a" });
    let long = [service(json!({ "mode": "HTTP", "config": { "upstream": upstream, "http": { "llm": {} } } }))];
    let estimating = stored(&long, change(&long, "estimate-prices=true"));
    assert_eq!(manifest::to_json(&estimating[0])["spec"]["config"]["http"]["llm"], json!({ "estimatePrices": true }));
    let restored = stored(&estimating, change(&estimating, "estimate-prices=false"));
    assert_eq!(manifest::to_json(&restored[0])["spec"], manifest::to_json(&long[0])["spec"]);
    assert!(change(&[service(json!({ "upstream": "http://a" }))], "estimate-prices=true").is_err());

    let llm = json!({ "estimatePrices": true, "providers": [{ "type": "VLLM" }] });
    let short = service(json!({ "allow": {}, "config": { "llm": llm } }));
    let provider = Draft::open_part(&octelium_nouns::PROVIDER, &short, "vllm").unwrap();
    assert!(provider.write(&input("estimate-prices=false")).unwrap_err().advice.contains("set service it"));
}

#[test]
fn a_budget_has_one_unit_and_keeps_it_unless_it_is_told() {
    let noun = &octelium_nouns::BUDGET;
    let mut spaced = Input::default();
    spaced.set("per-user", vec!["10k requests/month".to_owned()]);
    let created = stored(&[], Draft::new(noun, "it").write(&spaced));
    let change = |words| open(noun, &created).write(&input(words));
    let unit_and_amount = |words| {
        let manifest = manifest::to_json(change(words).unwrap().own());
        json!([manifest["spec"]["unit"], manifest["spec"]["perUser"]])
    };

    assert_eq!(unit_and_amount("zone=UTC"), json!(["REQUESTS", "10000"]));
    assert_eq!(unit_and_amount("per-user=20/month"), json!(["REQUESTS", "20"]));
    assert_eq!(unit_and_amount("per-user=$20"), json!([null, "20"]));
    assert!(change("per-user=0.5").is_err());
    assert!(change("total=$5").unwrap_err().message.contains("either requests or dollars"));
    assert!(Draft::new(noun, "it").write(&input("total=5/day per-user=5requests/day")).is_err());
}

#[test]
fn targets_keep_their_settings_when_they_change_places() {
    let with = |targets| {
        let models = json!([{ "name": "it", "retries": 2, "targets": targets }]);
        [service(json!({ "allow": {}, "config": { "llm": { "providers": [{ "type": "VLLM" }], "models": models } } }))]
    };
    let first = json!({ "config": "vllm", "model": "a", "maxConcurrent": 3 });
    let second = json!({ "config": "vllm", "model": "b", "omit": ["seed"] });

    let outcome =
        open(&octelium_nouns::MODEL, &with(json!([first, second]))).write(&input("target=vllm/b fallback=vllm/a"));
    assert_eq!(
        manifest::to_json(outcome.unwrap().own())["spec"],
        manifest::to_json(&with(json!([second, first]))[0])["spec"]
    );
}

#[test]
fn the_end_of_a_path_is_a_weight_only_where_it_can_be_nothing_else() {
    let plain = json!({ "upstream": "http://a" });
    let weighted = json!({ "upstream": ["http://a/v1", "http://b/v1"], "weights": [9, 1] });
    for (before, words, expected) in [
        (&plain, "upstream=http://a/tenant=5", json!({ "upstream": "http://a/tenant=5" })),
        (&plain, "upstream=http://a/t=5,http://b/t=5", json!({ "upstream": ["http://a/t=5", "http://b/t=5"] })),
        (&plain, "upstream=a:80=5,b:80=5", json!({ "upstream": ["a:80", "b:80"], "weights": [5, 5] })),
        (&plain, "upstream=http://a/v1=9,http://b/v1=1", weighted.clone()),
        (&weighted, "upstream=http://a/v1=9", json!({ "upstream": "http://a/v1" })),
        (
            &json!({ "upstream": "http://a/v1" }),
            "upstream=http://a/v1=5,http://b/v1=5",
            json!({ "upstream": ["http://a/v1", "http://b/v1"], "weights": [5, 5] }),
        ),
        (&weighted, "upstream=http://a/v1,http://b/v1", json!({ "upstream": ["http://a/v1", "http://b/v1"] })),
    ] {
        let outcome = open(&octelium_nouns::SERVICE, &[service(before.clone())]).write(&input(words)).unwrap();
        assert_eq!(manifest::to_json(outcome.own())["spec"], expected, "{words}");
    }

    let mixed = open(&octelium_nouns::SERVICE, &[service(plain)]).write(&input("upstream=http://a,http://b=5"));
    assert!(mixed.unwrap_err().message.contains("has no weight"));
}

#[test]
fn nothing_is_opened_by_the_way() {
    let write = |spec, words| open(&octelium_nouns::SERVICE, &[service(spec)]).write(&input(words));
    let private = json!({ "mode": "HTTP", "config": { "upstream": { "url": "http://a" } } });
    assert!(write(private.clone(), "upstream=http://b").is_ok());
    assert!(write(private, "route=/a=http://b").unwrap_err().message.contains("public URL"));

    let routes = json!([{ "path": "/", "isAnonymous": true }, { "path": "/a", "isAnonymous": true }, { "path": "/b", "upstream": "http://b" }]);
    let nested = json!({ "upstream": "http://a", "routes": routes });
    let closed = write(nested.clone(), "open-route=/").unwrap();
    assert_eq!(manifest::to_json(closed.own())["spec"]["routes"][1], json!({ "path": "/a" }));
    assert!(write(nested, "route=").unwrap().warnings[0].lifts_limit);
}
