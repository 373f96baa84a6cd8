//! Changes of a caller's lists that no server announces.

use serde_json::json;

use crate::{
    fixtures::mcp::{Federation, tools_of},
    support::{
        llm::{Gateway, exchange::Exchange, person, with},
        manifest::{only, rule, secret},
        mcp::{LEGACY, MODERN, server::Fault, service},
    },
};

const CHANGED: &str = "notifications/tools/list_changed";

#[tokio::test]
async fn whatever_changes_a_callers_list_is_announced() {
    for version in [LEGACY, MODERN] {
        let all = Federation::on(Gateway::start().await, json!({ "servers": [{ "config": "m0" }] })).await;
        let client = all.ann(version).await;
        assert_eq!(client.names("tools").await, tools_of(&["m0_"]));
        let (mut stream, mut count) = (client.listen(&all.m0.uri()).await, 0);
        all.m0.has_listeners(1).await;
        let mut becomes = async |stream: &mut Exchange, prefixes: &[&str]| {
            count += 1;
            stream.read_until(|body| body.matches(CHANGED).count() >= count).await;
            assert_eq!(client.names("tools").await, tools_of(prefixes), "{version}, change {count}");
        };

        let auth = json!({ "mcp": { "auth": { "bearer": { "fromSecretEval": "'key-' + ctx.user.metadata.name" } } } });
        let tools = service(&[all.m0.config(), all.m1.config(), with(all.m2.config(), auth)], json!({}));
        all.gateway.apply(std::slice::from_ref(&tools)).await;
        becomes(&mut stream, &["m0_", "m1_"]).await;
        all.m1.has_listeners(1).await;

        all.gateway.apply(&[secret("key-ann", "of-ann")]).await;
        becomes(&mut stream, &["m0_", "m1_", "m2_"]).await;

        let rules = only(&[rule("ALLOW", "ctx.request.mcp.server != 'm1' || !('red' in ctx.user.spec.groups)")]);
        all.gateway.apply(&[with(tools, json!({ "spec": rules }))]).await;
        becomes(&mut stream, &["m0_", "m2_"]).await;
        all.m1.has_listeners(0).await;

        person(&all.gateway.api, "ann", &["staff"]).await;
        becomes(&mut stream, &["m0_", "m1_", "m2_"]).await;

        all.m2.state().fault = Some(Fault::Down);
        all.gateway.apply(&[service(&[all.m0.config(), all.m2.config()], json!({}))]).await;
        becomes(&mut stream, &["m0_"]).await;
        all.m2.state().fault = None;
        becomes(&mut stream, &["m0_", "m2_"]).await;
        assert_eq!(stream.text().contains("notifications/prompts/list_changed"), version == LEGACY);
    }
}
