//! nginx as the server of the plugin `externalAuthorization`. `.ci/tools/transparency` installs it.

use std::fs;

use serde_json::json;
use tokio::{
    net::{TcpSocket, TcpStream},
    process::Command,
};

use crate::support::{cluster::Cluster, http::get, manifest::service, tool, until, upstream::Upstream};

const CONFIG: &str = r#"
daemon off; master_process off; pid nginx.pid; error_log stderr crit;
events {}
http {
    access_log off;
    client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
    server {
        listen ADDRESS reuseport;
        location = /check {
            if ($http_x_forwarded_uri = /portal) { return 302 https://login.test/?rd=$http_x_original_url; }
            auth_basic staff;
            auth_basic_user_file users;
            add_header X-User $remote_user;
            root .;
        }
    }
}
"#;

#[tokio::test]
async fn nginx_checks_a_password_and_names_the_user() {
    let Some(nginx) = tool("transparency/usr/sbin/nginx") else { return };
    // This socket holds the port for nginx, which can't choose its own.
    let held = TcpSocket::new_v4().unwrap();
    held.set_reuseport(true).unwrap();
    held.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let (address, directory) = (held.local_addr().unwrap(), tempfile::tempdir().unwrap());
    let config = CONFIG.replace("ADDRESS", &address.to_string());
    for (name, content) in [("nginx.conf", &*config), ("users", "ann:{PLAIN}pw\n"), ("check", "ok")] {
        fs::write(directory.path().join(name), content).unwrap();
    }
    let mut nginx = Command::new(nginx);
    let _nginx = nginx
        .args(["-e", "stderr", "-c", "nginx.conf", "-p"])
        .arg(directory.path())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    until("nginx", async || TcpStream::connect(address).await.ok()).await;

    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let block = json!({ "config": "auth", "path": "/check", "upstreamHeaders": ["X-User"] });
    let spec = json!({
        "isAnonymous": true,
        "authorization": null,
        "config": { "http": { "plugins": [{ "name": "ask", "condition": { "matchAny": true }, "externalAuthorization": block }] } },
        "dynamicConfig": { "configs": [{ "name": "auth", "upstream": { "url": format!("http://{address}") } }] },
    });
    cluster.api.apply(&[service("app", &upstream.url(), spec)]).await;

    let wrong = cluster.call(&get("app", "/").header("Authorization", "Basic YW5uOm5v")).await;
    assert_eq!((wrong.status, wrong.header("www-authenticate")), (401, Some("Basic realm=\"staff\"")));
    let moved = cluster.call(&get("app", "/portal")).await;
    assert_eq!(moved.header("location"), Some("https://login.test/?rd=http://app.octelium.test/portal"));
    // With the condition, nginx would answer 304.
    let call = get("app", "/").header("Authorization", "Basic YW5uOnB3").header("If-None-Match", "*");
    assert_eq!(cluster.call(&call.header("X-User", "root")).await.status, 200);
    assert_eq!(upstream.only().header("x-user"), Some("ann"));
}
