//! What one namespace can take of what all share.

use serde_json::{Value, json};

use crate::support::{Controller, NOW, key, problems};

#[test]
fn ports_are_limited_and_go_to_who_waits() {
    let mut controller = Controller::new();
    controller.delete(&key("Gateway shop/edge"));
    let listener = |port: u16| json!({"name": format!("p{port}"), "port": port, "protocol": "HTTP"});
    let spec = json!({"gatewayClassName": "octelium", "listeners": (1..=64).map(listener).collect::<Value>()});
    let ports = |controller: &Controller, name: &str| {
        controller.outputs[&key(name)].front.as_ref().map_or(0, |front| front.ports.len())
    };
    let mut open = |namespace: &str, count: usize| {
        let names: Vec<_> = (0..count).map(|at| format!("Gateway {namespace}/g{at}")).collect();
        names.iter().for_each(|name| controller.apply(&json!({"is": name, "spec": spec})));
        controller.settle(NOW);
        names.iter().map(|name| ports(&controller, name)).sum::<usize>()
    };
    assert_eq!([open("shop", 5), open("octelium", 12), open("other", 1)], [256, 768, 0]);

    controller.delete(&key("Gateway octelium/g0"));
    controller.settle(NOW);
    assert_eq!(ports(&controller, "Gateway other/g0"), 64);
}

#[test]
fn padded_secrets_cost_only_their_own_listeners() {
    let mut controller = Controller::new();
    let listener = |name: &str, secrets: Vec<String>| {
        let tls = json!({"certificateRefs": secrets.iter().map(|name| json!({"name": name})).collect::<Value>()});
        json!({"name": name, "port": 443, "protocol": "HTTPS", "hostname": format!("{name}.org"), "tls": tls})
    };
    let mut padded = |name: &str, count: usize, bytes: usize| {
        let secrets: Vec<_> = (0..count).map(|at| format!("{name}-{at}")).collect();
        let chain = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        let data = json!({"tls.crt": chain, "tls.key": format!("-----BEGIN PRIVATE KEY-----{}", " ".repeat(bytes))});
        for secret in &secrets {
            controller.apply(&json!({"is": format!("Secret other/{secret}"), "stringData": data}));
        }
        listener(name, secrets)
    };
    let listeners = [padded("huge", 1, 70_000), padded("first", 60, 60_000), padded("second", 10, 60_000)];
    let spec = json!({"parentRef": {"name": "edge", "namespace": "shop"}, "listeners": listeners});
    controller.apply(&json!({"is": "ListenerSet other/set", "spec": spec}));
    let (own, allowed) = (listener("own", vec!["certificate".into()]), json!({"namespaces": {"from": "All"}}));
    let spec = json!({"gatewayClassName": "octelium", "allowedListeners": allowed, "listeners": [own]});
    controller.apply(&json!({"is": "Gateway shop/edge", "spec": spec}));
    controller.settle(NOW);

    assert!(problems(controller.status("Gateway shop/edge")).is_empty());
    let mut refused = problems(controller.status("ListenerSet other/set"));
    refused.retain(|problem| problem.contains("InvalidCertificateRef"));
    assert_eq!(refused, ["huge", "second"].map(|name| format!("{name}: ResolvedRefs=False InvalidCertificateRef")));
    assert_eq!(controller.resources("Gateway shop/edge").len(), 1 + 60 + 1);
}
