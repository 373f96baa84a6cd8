//! The table of verdicts, held to the translation and to the manual. `UPDATE=1` writes its page.

use std::collections::BTreeSet;

use octelium_routes::ingress::table::{Row, Scope, Verdict, rows};
use serde_json::{Value, json};

use crate::annotated::{CLASS, OPEN, Outcome, Site, ingress, items};

const WEB: &str = "Ingress shop/web";
const INTRODUCTION: &str = "\
# Annotations and settings of ingress-nginx

<!-- Generated from api/routes/src/ingress/table.txt. -->

This page says what becomes of each annotation, ConfigMap key and flag of ingress-nginx 1.15 when you [move to the gateway](ingress-nginx.md).

| Verdict | Meaning |
|---|---|
| served | It takes effect. An invalid value is refused. |
| served, tuning | It takes effect. An invalid value is ignored with a warning, and the default applies. |
| harmless | It has no effect here. You get a warning, and the Ingress is served. |
| refused, protects | It keeps somebody out, so ignoring it would let them in. |
| refused, routes | It decides what is answered, or by whom. |

A refused annotation closes its Ingress, and a refused key closes all Ingresses of its class. A blank value counts as absent. A name that isn't listed is
ignored with a warning. The values under *Silent* pass without a warning.

Annotations begin with `nginx.ingress.kubernetes.io/`. A ConfigMap key becomes an annotation of the IngressClass, with the same prefix.
";
const FLAGS: &str = "Flags\n\nOnly `octeliumctl check ingress` and `octeliumctl import ingress-nginx` read these.";

fn site(settings: Value, annotations: Value) -> Site {
    Site::new(&settings, &[ingress("shop/web", &annotations, &["/"])])
}

fn line(alike: &[Row]) -> String {
    let (row, names) = (&alike[0], alike.iter().map(|row| row.name).collect::<Vec<_>>().join("`, `"));
    let verdict = match row.verdict {
        Verdict::Served => "served",
        Verdict::Tunes => "served, tuning",
        Verdict::Harmless => "harmless",
        Verdict::Protects => "refused, protects",
        Verdict::Routes => "refused, routes",
    };
    let remark = if row.needs_value { " A blank value is refused." } else { "" };
    let silent = match row.neutral {
        "" => String::new(),
        "*" => "all".to_owned(),
        values => format!("`{}`", values.replace(", ", "`, `")),
    };
    let (first, rest) = row.text.split_at(1);
    format!("| `{names}` | {verdict} | {silent} | {}{rest}.{remark} |\n", first.to_uppercase())
}

fn lines(scope: Scope) -> BTreeSet<String> {
    let mut seen = BTreeSet::new();
    rows(scope).iter().for_each(|row| assert!(seen.insert(row.name), "{} is there twice", row.name));
    rows(scope).chunk_by(|one, next| std::ptr::eq(one.text, next.text)).map(line).collect()
}

#[test]
fn the_manual_has_each_name_once() {
    let annotations = lines(Scope::Annotation);
    let keys = lines(Scope::Setting);
    let mut page = INTRODUCTION.to_owned();
    for (head, lines) in [
        ("Annotations", &annotations - &keys),
        ("Annotations that are also ConfigMap keys", &annotations & &keys),
        ("ConfigMap keys", &keys - &annotations),
        (FLAGS, lines(Scope::Flag)),
    ] {
        page += &format!("\n## {head}\n\n| Name | Verdict | Silent | Notes |\n|---|---|---|---|\n");
        page.extend(lines);
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/src/ingress-nginx-table.md");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == page,
        "run `UPDATE=1 cargo test --workspace --test routes table::`"
    );
}

/// Only what is read can be told that it is no string. That nothing is read without a row, the reader asserts itself.
#[test]
fn what_is_served_is_what_is_read_and_the_verdict_decides_what_closes() {
    let mut wrong = Vec::new();
    for (scope, object) in [(Scope::Annotation, WEB), (Scope::Setting, CLASS)] {
        for row in rows(scope) {
            let written = json!({row.name: 7});
            let site = if object == WEB { site(json!({}), written) } else { site(written, json!({})) };
            let said = site.said(object);
            let is_read = said.contains("write the value in quotes");
            let closes = !matches!(row.verdict, Verdict::Tunes | Verdict::Harmless);
            let is_named = said.contains(&format!("/{}: ", row.name));
            if is_read != row.verdict.is_served()
                || closes != (site.outcome("/") == Outcome::Closed)
                || is_named == (row.neutral == "*")
            {
                wrong.push(format!("{scope:?} {} is {:?}: {said}", row.name, row.verdict));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn what_protects_nothing_is_served_with_a_warning_at_most() {
    for (annotations, warning) in [
        (json!({"proxy-buffering": "off", "ssl-passthrough": "False", "proxy-redirect-from": "default"}), ""),
        (json!({"enable-modsecurity": "0", "modsecurity-snippet": "SecRuleEngine On"}), ""),
        (json!({"rewrite-target": "", "proxy-body-size": " ", "mirror-target": "", "server-snippet": "\n"}), ""),
        (json!({"proxy-buffering": "on"}), "responses are streamed"),
        (json!({"proxy-read-timeout": "60s"}), "ignored: expected a number of seconds"),
        (json!({"proxy-bodysize": "1m"}), "did you mean `proxy-body-size`?"),
        (json!({"hsts": "true"}), "a key of the ConfigMap"),
    ] {
        let site = site(json!({}), annotations.clone());
        let said = site.said(WEB);
        assert!(said.contains(warning) && said.is_empty() == warning.is_empty(), "{annotations}: {said}");
        assert_eq!(site.outcome("/"), OPEN, "{annotations}");
    }
    let origins = "capacitor://localhost, https://b.org/, https://*";
    let site = site(json!({}), json!({"enable-cors": "T", "cors-allow-origin": origins}));
    let cors = &site.http(WEB)["cors"];
    assert_eq!(
        [&cors["allowOriginStringMatch"], &cors["allowOriginPatterns"]],
        [&json!(["capacitor://localhost"]), &json!([])]
    );
    assert!(site.said(WEB).contains("`https://b.org/` is left out"));
}

#[test]
fn an_ingress_replaces_its_classs_defaults_one_by_one_but_not_whom_it_blocks() {
    let settings = json!({
        "proxy-body-size": "1m", "proxy-connect-timeout": "5", "proxy-read-timeout": "60",
        "whitelist-source-range": "10.0.0.0/8", "denylist-source-range": "10.1.0.0/16", "block-cidrs": "192.0.2.7",
    });
    let own = json!({"proxy-body-size": "50Mi", "proxy-read-timeout": "9", "allowlist-source-range": "192.0.2.0/24"});
    let mut of_team = ingress("pay/web", &json!({"proxy-body-size": "0"}), &["/"]);
    of_team["spec"]["rules"][0]["host"] = "a.pay.org".into();
    let site = Site::new(&settings, &[ingress("shop/web", &own, &["/"]), of_team]);

    let http = site.http(WEB);
    let time = |name: &str| &http["timeouts"][name]["milliseconds"];
    assert_eq!(json!([http["maxBodySize"], time("connect"), time("idle")]), json!([1 << 20, 5000, 9000]));
    let condition = |at: usize| http["plugins"][at]["condition"]["match"].as_str().unwrap();
    let lists = [0, 1].map(|at| condition(at).replace(".exists(r, net.isIPInRange(ctx.request.ip, r))", ""));
    assert_eq!(lists, ["['192.0.2.7/32']", "!['192.0.2.0/24'] || ['10.1.0.0/16']"]);

    let http = site.http("Ingress pay/web");
    assert!(http["maxBodySize"].is_null());
    let phases: Value = items(&http["plugins"]).map(|plugin| plugin["phase"].clone()).collect();
    assert_eq!(phases, json!(["POST_AUTH", "POST_AUTH"]), "a team can't answer before the cluster's Policies");
}
