//! `mcp serve --config` together with the manifest of `import mcp`.

use std::fs;

use serde_json::json;
use tokio::process::Command;

use super::process;
use crate::{
    fixtures::mcp::{ann, bob, one_and_two},
    support::{
        llm::Gateway,
        manifest::secret,
        mcp::{
            LEGACY, MODERN,
            bridge::{Bridge, SERVER},
            error,
            server::Server,
        },
        process::client_program,
        until,
    },
};

const FILE: &str = r#"{
  // As VS Code writes it.
  "inputs": [{"id": "api-key", "type": "promptString"}, {"id": "region", "default": "north"}],
  "servers": {
    "My Notes": {
      "command": "python3",
      "args": ["${env:SERVER}", "${input:region}", "${MISSING:-two words}", "server-memory"],
      "env": {"KEY": "${input:api-key}", "TOKEN": "${NOTES_TOKEN}", "PORT": 80},
      "envFile": "${workspaceFolder}/.env",
      "disabledTools": ["exit"],
    },
    "board": {"command": "cmd /c python3 ${SERVER}", "shared": true},
    "remote": {"type": "http", "url": "REMOTE", "headers": {"Authorization": "Bearer ${REMOTE_TOKEN}"}},
    "broken": {"command": "/no/such/program"},
    "unset": {"command": "python3", "args": ["${MISSING}/"]},
    "off": {"command": "python3", "disabled": true},
  },
}"#;

#[tokio::test]
async fn a_files_servers_work_through_its_manifest_and_see_only_their_own_keys() {
    let (project, remote) = (tempfile::tempdir().unwrap(), Server::start("remote", MODERN).await);
    let file = project.path().join(".vscode/mcp.json");
    fs::create_dir(file.parent().unwrap()).unwrap();
    fs::write(&file, FILE.replacen("REMOTE", remote.config()["upstream"]["url"].as_str().unwrap(), 1)).unwrap();
    fs::write(project.path().join(".env"), "\u{feff}# Comment\r\nexport QUOTED=\"a # b\" # c\r\nPORT=1\r\n").unwrap();
    let environment = [
        ("SERVER", SERVER),
        ("OCTELIUM_INPUT_API_KEY", "notes-key"),
        ("NOTES_TOKEN", "notes-token"),
        ("REMOTE_TOKEN", "CANARY"),
        ("OCTELIUM_ACCESS_TOKEN", "CANARY"),
    ];
    let Some(bridge) = Bridge::with(|command| command.arg("--config").arg(&file).envs(environment)).await else {
        return;
    };
    until("both servers", async || (bridge.starts() == 2).then_some(())).await;
    for reason in ["`broken` did not start: can't run", "servers.unset: left out; set the variable MISSING"] {
        assert!(bridge.output().contains(reason), "{}", bridge.output());
    }

    let mut import = Command::new(client_program("octeliumctl").unwrap());
    import.args(["import", "mcp", "--name", "tools", "--policy", "allow-all"]).arg(&file).env_clear();
    let printed = import.arg(format!("--bridge=http://{}", bridge.address)).output().await.unwrap();
    let gateway = Gateway::start().await;
    gateway.apply(&[secret("tools-remote-token", "CANARY")]).await;
    gateway.api.apply_text(&String::from_utf8(printed.stdout).unwrap()).await;
    let (ann, bob) = (ann(&gateway, MODERN).await, bob(&gateway, LEGACY).await);
    assert_eq!(ann.text("remote_add", one_and_two()).await, "3");
    assert_eq!(error(&ann.call("my-notes_exit", json!({})).await).1, -40002);

    let (hers, his) = (process(&ann, "my-notes_").await, process(&bob, "my-notes_").await);
    assert_eq!(hers["args"], json!(["north", "two words", "server-memory"]));
    assert_eq!(hers["cwd"], json!(project.path().canonicalize().unwrap()));
    let variables = ["KEY", "TOKEN", "PORT", "QUOTED"].map(|name| hers["env"][name].clone());
    assert_eq!(variables, ["notes-key", "notes-token", "80", "a # b"]);
    assert_ne!(hers["env"]["MEMORY_FILE_PATH"], his["env"]["MEMORY_FILE_PATH"]);
    let board = process(&ann, "board_").await;
    assert_eq!(board["id"], process(&bob, "board_").await["id"]);
    assert!(!hers.to_string().contains("CANARY") && !board.to_string().contains("notes-"), "{hers} {board}");
}
