//! The snippets of a Service's page run as they are shown, with the real programs.

use std::{fs, os::unix::fs::symlink, path::Path, time::Duration};

use octelium_node::config::Settings;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::{
    fixtures::people::support::{Office, person},
    ports,
    support::{
        llm::model,
        manifest::{resource, secret},
        mcp::{self, MODERN, server::Server},
        provider::{Provider, TEXT, Vendor},
        skip, tool,
    },
};

/// The SDKs take long to import.
const PATIENCE: Duration = Duration::from_secs(180);
const AWKWARD: &str = r#"it's"$(>ran)`>ran`\é"#;

/// These do for curl, Python and Node.js what DNS would.
const RESOLVERS: [(&str, &str); 3] = [
    (".curlrc", "connect-to = \"::127.0.0.1:\"\n"),
    (
        "sitecustomize.py",
        "import socket\nreal = socket.getaddrinfo\nsocket.getaddrinfo = lambda _, *a, **k: real('127.0.0.1', *a, **k)\n",
    ),
    ("dns.cjs", "const dns = require('dns'), real = dns.lookup;\ndns.lookup = (_, ...a) => real('127.0.0.1', ...a);\n"),
];

#[tokio::test]
async fn they_run_as_shown() {
    let (Some(models), Some(tools)) = (tool("llm/current/bin/python"), tool("mcp/current/bin/python")) else { return };
    let (Some(node), Some(packages)) = (tool("llm/node/bin/node"), tool("llm/vercel/node_modules")) else { return };
    if !Path::new("/usr/bin/curl").exists() {
        return skip("there is no curl; .ci/tools/book installs it");
    }
    let port = ports::reserve(1);
    let (portal, url) = (format!("https://octelium.test:{port}"), format!("https://ai.octelium.test:{port}"));
    let listen = Some(vec!["http://127.0.0.1:0".to_owned(), format!("https://127.0.0.1:{port}")]);
    let office = Office::with(Settings { public_url: Some(portal.clone()), listen, ..Settings::default() }).await;
    let (provider, server) = (Provider::start(Vendor::OpenAi).await, Server::start("files", MODERN).await);
    let config = json!({ "name": "own", "upstream": { "url": provider.url() }, "llm": { "auth": { "bearer": { "fromSecret": "key" } } } });
    let ai = json!({
        "mode": "LLM", "isPublic": true, "authorization": { "policies": ["allow-all"] }, "dynamicConfig": { "configs": [config] },
        "config": { "llm": { "models": [model(AWKWARD, &["own/gpt-ok"]), model("plain", &["own/gpt-ok"])] } },
    });
    let keys = json!({ "authentication": { "personalKeyDuration": { "days": 30 } } });
    let all = [
        json!({ "kind": "ClusterConfig", "spec": keys }),
        secret("key", &Vendor::OpenAi.key()),
        resource("Service", "ai", ai),
        mcp::service(&[server.config()], json!({})),
    ];
    office.cluster.api.apply(&all).await;
    office.provider.script().person = person("alice");
    let alice = office.browser();
    let page = alice.log_in(&format!("{portal}/services/ai")).await;
    let of_tools = alice.open(&format!("{portal}/services/tools")).await;
    let form = alice.click(&page, "Make a key").await;
    let key =
        alice.submit(&form, "/keys", &[("service", "ai.default"), ("service", "tools.default")]).await.element("token");

    let home = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(home.path().join(name), text).unwrap();
    RESOLVERS.iter().for_each(|(name, text)| write(name, text));
    write("ca.pem", &alice.click(&page, "Download ca.pem").await.text());
    symlink(packages, home.path().join("node_modules")).unwrap();
    for (page, id, program, file, expected) in [
        (&page, "curl", Path::new("/bin/sh"), "hello.sh", "Hello from the caf"),
        (&page, "openai-python", &models, "hello.py", TEXT),
        (&page, "anthropic-python", &models, "hello.py", TEXT),
        (&page, "openai-javascript", &node, "hello.mjs", TEXT),
        (&of_tools, "curl", Path::new("/bin/sh"), "hello.sh", "files_echo"),
        (&of_tools, "mcp-python", &tools, "hello.py", "files_echo"),
    ] {
        write(file, &page.element(id));
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("{}\nexec \"$0\" {file}", page.element("trust"))]).arg(program);
        shell.env_clear().env("PATH", "/usr/bin:/bin").env("GW_KEY", &key).env("NODE_OPTIONS", "--require ./dns.cjs");
        shell.env("HOME", home.path()).env("PYTHONPATH", home.path()).current_dir(home.path()).kill_on_drop(true);
        let output = tokio::time::timeout(PATIENCE, shell.output()).await.expect("the snippet ends in time").unwrap();
        let (out, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        assert!(output.status.success() && out.contains(expected), "{}\n{out}\n{errors}", page.element(id));
    }
    assert!(page.element("code").ends_with(AWKWARD) && !home.path().join("ran").exists(), "{page:?}");
    assert_eq!(page.element("claude-code"), "", "agents get only plain names");
    let json = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    assert_eq!(
        json(&of_tools.element("mcp-json"))["mcpServers"]["tools"]["url"],
        url.replace("//ai.", "//tools.") + "/mcp"
    );

    // `node/tests/llm/agents/run` tries the manual's settings with the real agents.
    let manual = include_str!("../../../../../docs/src/coding-agents.md").replace("https://ai.example.com", &url);
    let manual = manual.replace("openai/gpt-5.6", "plain").replace("anthropic/claude-sonnet-5", "plain");
    let page = alice.open(&format!("{portal}/services/ai?model=plain")).await;
    for id in ["claude-code", "codex", "gemini-cli"] {
        assert!(manual.contains(&format!("```sh\n{}\n```", page.element(id))), "{}", page.element(id));
    }
    let opencode = manual.split("```json\n").nth(1).unwrap().split("```").next().unwrap();
    assert_eq!(json(&page.element("opencode")), json(opencode));
}
