//! What a change costs, what it keeps, and that changes one by one end where a fresh start does.

use octelium_routes::{Key, Object};
use proptest::{
    collection::vec,
    prelude::*,
    sample::Index,
    test_runner::{Config, RngSeed},
};
use serde_json::{Value, json};

use crate::support::{Controller, NOW, cases, cluster, expanded, key, problems, yaml};

const LATER: &str = "2026-07-01T00:00:00Z";
const GATEWAY: &str = "Gateway shop/edge";

fn route(name: &str, filters: &str) -> Value {
    let rules = format!("[{{filters: [{filters}], backendRefs: [{{name: web, port: 80}}]}}]");
    yaml(&format!("{{is: HTTPRoute shop/{name}, spec: {{parentRefs: [{{name: edge}}], rules: {rules}}}}}"))
}

fn with_route(filters: &str) -> Controller {
    let mut controller = Controller::new();
    controller.apply(&route("web", filters));
    controller.settle(NOW);
    controller
}

#[test]
fn a_new_route_costs_its_own_translation_and_a_count() {
    let mut controller = with_route("");
    controller.apply(&route("new", ""));
    // Each once more when its status comes back.
    assert_eq!(controller.settle(NOW), ["HTTPRoute shop/new", GATEWAY, "HTTPRoute shop/new", GATEWAY].map(key));
    assert_eq!(controller.status(GATEWAY)["listeners"][0]["attachedRoutes"], 2);

    controller.apply(&yaml("{is: Service shop/other, spec: {ports: [{port: 1}]}}"));
    let mut cluster = cluster();
    cluster.policies.insert("new".into());
    cluster.hosts.insert("new.example.org".into());
    controller.store.set_cluster(cluster);
    assert!(controller.settle(NOW).is_empty());

    controller.delete(&key("HTTPRoute shop/new"));
    controller.settle(NOW);
    assert!(controller.resources("HTTPRoute shop/new").is_empty());
    assert_eq!(controller.status(GATEWAY)["listeners"][0]["attachedRoutes"], 1);
}

#[test]
fn a_route_closes_when_its_policy_goes_and_keeps_its_name() {
    let mut controller =
        with_route("{type: ExtensionRef, extensionRef: {group: octelium.com, kind: Policy, name: employees}}");
    let before = controller.resources("HTTPRoute shop/web")[0].clone();
    let mut cluster = cluster();
    cluster.policies.remove("employees");
    controller.store.set_cluster(cluster);
    controller.settle(LATER);
    let after = &controller.resources("HTTPRoute shop/web")[0];
    assert_eq!(after["metadata"], before["metadata"]);
    assert_eq!(after["spec"]["route"]["rules"][0]["backends"][0]["error"], "the gateway has no Policy `employees`");
    let conditions = &controller.status("HTTPRoute shop/web")["parents"][0]["conditions"];
    assert_eq!([0, 1].map(|place| conditions[place]["lastTransitionTime"].clone()), [NOW, LATER]);
}

#[test]
fn a_refusal_is_in_the_status_until_the_object_changes() {
    let mut controller = with_route("");
    let web = key("HTTPRoute shop/web");
    controller.store.refuse(&web, "over quota");
    controller.settle(NOW);
    assert_eq!(problems(controller.status("HTTPRoute shop/web")), ["edge: Accepted=False UnsupportedValue"]);
    assert_eq!(controller.outputs[&web].events[0].message, "over quota");
    assert_eq!(controller.status(GATEWAY)["listeners"][0]["attachedRoutes"], 0);
    controller.store.refuse(&web, "over quota");
    assert!(controller.settle(NOW).is_empty());

    controller.apply(&route("web", ""));
    controller.settle(NOW);
    assert!(problems(controller.status("HTTPRoute shop/web")).is_empty());
    assert_eq!(controller.status("HTTPRoute shop/web")["parents"][0]["conditions"][0]["observedGeneration"], 2);
}

#[test]
fn a_gateway_waits_for_its_secrets_and_keeps_its_ports() {
    let mut controller = Controller::new();
    let certificates = "[{name: certificate}, {name: foreign, namespace: other}, {name: ../../x}]";
    let listener = format!("{{name: tls, port: 443, protocol: HTTPS, tls: {{certificateRefs: {certificates}}}}}");
    controller
        .apply(&yaml(&format!("{{is: {GATEWAY}, spec: {{gatewayClassName: octelium, listeners: [{listener}]}}}}")));
    let (store, gateway, secret) = (&mut controller.store, key(GATEWAY), key("Secret shop/certificate"));
    store.keep_port(&gateway, 443, 20_007);
    assert!(std::iter::from_fn(|| store.next(NOW)).all(|translation| translation.key != gateway));
    assert!(store.is_waiting(&gateway));
    assert_eq!(Vec::from_iter(store.wanted()), std::slice::from_ref(&secret));

    store.remove(&secret);
    let output = store.next(NOW).unwrap().output;
    assert_eq!(output.front.unwrap().ports[0].local_port, 20_007);
    assert!(output.resources.is_empty() && !store.is_waiting(&gateway));
}

#[test]
fn a_gateway_is_programmed_only_once_it_can_be_reached() {
    let mut store = Controller::new().store;
    let status = std::iter::from_fn(|| store.next(NOW)).last().unwrap().output.status.unwrap();
    assert_eq!(problems(&status), ["Programmed=False Pending", "http: Programmed=False Pending"]);
    store.set_exposure(&key(GATEWAY), octelium_routes::Exposure { ports: [80].into(), ..Default::default() });
    assert_eq!(problems(&store.next(NOW).unwrap().output.status.unwrap()), ["Programmed=False AddressNotAssigned"]);
}

/// The JSON pointers of all values within `value`.
fn pointers(value: &Value, pointer: String, all: &mut Vec<String>) {
    match value {
        Value::Object(members) => {
            members
                .iter()
                .for_each(|(name, value)| pointers(value, format!("{pointer}/{}", name.replace('/', "~1")), all));
        }
        Value::Array(items) => {
            items.iter().enumerate().for_each(|(place, value)| pointers(value, format!("{pointer}/{place}"), all));
        }
        _ => {}
    }
    all.push(pointer);
}

fn damage(object: &mut Value, place: Index, value: Index) {
    let mut all = Vec::new();
    pointers(&object["spec"], "/spec".to_owned(), &mut all);
    let values = json!([
        null,
        true,
        -1,
        0,
        65_536,
        1.5,
        "",
        "*",
        "(",
        "é%",
        "/",
        "edge",
        "other",
        "é".repeat(600),
        [],
        [null],
        [{}],
        {}
    ]);
    if let Some(target) = object.pointer_mut(place.get::<String>(&all)) {
        *target = value.get(values.as_array().unwrap()).clone();
    }
}

fn pool() -> &'static [Value] {
    static POOL: std::sync::OnceLock<Vec<Value>> = std::sync::OnceLock::new();
    POOL.get_or_init(|| {
        let base = yaml(include_str!("../cases/base.yaml")).as_array().unwrap().clone();
        cases().into_iter().flat_map(|case| case.objects).chain(base).collect()
    })
}

proptest! {
    #![proptest_config(Config { cases: 48, rng_seed: RngSeed::Fixed(61), failure_persistence: None, ..Config::default() })]

    #[test]
    fn any_changes_of_any_objects_end_where_a_fresh_start_does(steps in vec((0..10_u8, any::<[Index; 3]>()), 1..40)) {
        let (mut controller, mut cluster) = (Controller::new(), cluster());
        for (action, [object, place, value]) in steps {
            let mut object = object.get(pool()).clone();
            match action {
                0 => controller.delete(&expanded(&object).0),
                1 => {
                    match place.index(4) {
                        0 => cluster.policies.clear(),
                        1 => cluster.services.clear(),
                        2 => cluster.teams.clear(),
                        _ => _ = cluster.hosts.insert("shop.example.org".into()),
                    }
                    controller.store.set_cluster(cluster.clone());
                }
                2..5 => {
                    damage(&mut object, place, value);
                    controller.apply(&object);
                }
                _ => controller.apply(&object),
            }
            if value.index(2) == 0 {
                controller.settle(NOW);
            }
        }
        controller.settle(NOW);

        let mut fresh = Controller::empty(cluster);
        for (key, object) in &controller.objects {
            prop_assert_eq!(Object::read(key.kind, object).unwrap().key().clone(), key.clone());
            fresh.put(key.clone(), object.clone());
        }
        fresh.settle(LATER);
        for (key, object) in &controller.objects {
            prop_assert_eq!(fresh.objects[key].to_string(), object.to_string());
        }
        prop_assert_eq!(fresh.store.wanted(), controller.store.wanted());
        let owned = |controller: &Controller| -> Vec<(Key, Vec<Value>, Option<Value>)> {
            let outputs = controller.outputs.iter().filter(|(_, output)| !output.resources.is_empty() || output.front.is_some());
            outputs.map(|(key, output)| (key.clone(), output.resources.clone(), output.front.clone().map(|front| front.manifest))).collect()
        };
        prop_assert_eq!(owned(&fresh), owned(&controller));
    }
}
