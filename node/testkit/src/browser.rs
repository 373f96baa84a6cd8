//! The scripts of `node/tests/browser`, which drive Chromium.

use std::{fs::File, io, net::SocketAddr, path::Path, time::Duration};

use tokio::{process::Command, task::spawn_blocking, time::timeout};

use super::{
    process::{Process, client_program},
    tool,
};

const WITHIN: Duration = Duration::from_secs(360);

/// Chromium aborts its requests whenever the machine's addresses change. No test changes them until the result is dropped.
pub async fn keep_addresses() -> File {
    lock_addresses(File::lock_shared).await
}

/// For a test that changes the machine's addresses. No browser runs until the result is dropped.
pub async fn change_addresses() -> File {
    lock_addresses(File::lock).await
}

/// The tests may run in several processes, so they lock the folder of the programs.
async fn lock_addresses(lock: fn(&File) -> io::Result<()>) -> File {
    let folder = File::open(crate::skip::profile_folder()).unwrap();
    spawn_blocking(move || lock(&folder).map(|()| folder)).await.unwrap().unwrap()
}

/// Runs one against a node that has founded its cluster. `input` is its variable `INPUT`.
pub async fn run_script(name: &str, node: &Process, input: &str) {
    run_script_at(name, &node.data_dir, node.https, &[("INPUT", input)]).await;
}

/// The same for the node with this directory and address. The variable `PORTAL` is its URL, unless that is `https://octelium.test`.
pub async fn run_script_at(name: &str, data: &Path, address: SocketAddr, variables: &[(&str, &str)]) {
    let Some(nodejs) = tool("browser/node/bin/node") else { return };
    let Some(octeliumctl) = client_program("octeliumctl") else { return };
    let _steady = keep_addresses().await;
    let mut script = Command::new(nodejs);
    script.arg(format!("{}/../tests/browser/{name}", env!("CARGO_MANIFEST_DIR"))).envs(variables.iter().copied());
    script.arg(octeliumctl).arg(data).arg(address.to_string()).kill_on_drop(true);
    let output = timeout(WITHIN, script.output()).await.unwrap().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{text}");
}
