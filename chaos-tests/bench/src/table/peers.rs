//! The peers' configurations: a file in `compare/` for each, and what a scenario adds to it.

use std::{fs, path::Path, process::Command};

use anyhow::{Result, bail};

use super::{contender::Site, rows::MANY};
use crate::{client::SERVER_NAME, process::pinned};

#[derive(Clone, Copy, PartialEq)]
pub enum Peer {
    Nginx,
    HaProxy,
    Envoy,
    /// This program itself: see [`super::floor`].
    Floor,
    /// The same build of the node, with [`MANY`] customers.
    FewerCustomers,
}

impl Peer {
    pub fn name(self) -> &'static str {
        match self {
            Self::Nginx => "nginx",
            Self::HaProxy => "HAProxy",
            Self::Envoy => "Envoy",
            Self::Floor => "the floor",
            Self::FewerCustomers => "1,000 customers",
        }
    }

    /// Writes the configuration, and returns the command that runs `program` with it, as a single process.
    pub fn command(self, program: &Path, site: &Site<'_>) -> Result<Command> {
        let mut command = pinned(&program.display().to_string());
        let (name, text, arguments): (_, _, &[_]) = match self {
            Self::Floor => {
                command.args(["--floor", &site.plain.to_string(), &site.upstream.to_string()]);
                return Ok(command);
            }
            Self::FewerCustomers => bail!("this peer is started as a node"),
            Self::Nginx => ("nginx.conf", nginx(program, site.scenario), &["-e", "stderr", "-c"]),
            Self::HaProxy => ("haproxy.cfg", haproxy(site)?, &["-db", "-f"]),
            Self::Envoy => (
                "envoy.yaml",
                envoy(site.scenario),
                &["--concurrency", "1", "--disable-hot-restart", "-l", "error", "-c"],
            ),
        };
        let places = [
            ("PORT", site.plain.port().to_string()),
            ("TLS_PORT", site.tls.port().to_string()),
            ("UPSTREAM_PORT", site.upstream.port().to_string()),
            ("PROCESSOR_PORT", site.processor.port().to_string()),
            ("DIRECTORY", site.directory.display().to_string()),
            ("KEYS", site.keys.display().to_string()),
        ];
        let file = site.directory.join(name);
        fs::write(&file, fill(&text, &places))?;
        command.args(arguments).arg(file);
        Ok(command)
    }
}

/// Replaces each `%NAME%`.
fn fill(template: &str, values: &[(&str, impl AsRef<str>)]) -> String {
    values.iter().fold(template.to_owned(), |text, (name, value)| text.replace(&format!("%{name}%"), value.as_ref()))
}

fn nginx(program: &Path, scenario: &str) -> String {
    let (http, location) = match scenario {
        "defaults" => ("", "access_log %DIRECTORY%/output.log;"),
        "hdr" => (
            "",
            "proxy_set_header x-req-a alpha; proxy_set_header x-req-b beta; proxy_set_header x-req-c gamma;
             proxy_set_header x-drop-me ''; add_header x-resp-a one; add_header x-resp-b two;",
        ),
        "luahdr" => ("", "rewrite_by_lua_block { ngx.req.set_header('x-lua', ngx.var.uri) }"),
        "luajson" => (
            "init_by_lua_block { cjson = require 'cjson' }",
            "access_by_lua_block {
               ngx.req.read_body()
               local body = cjson.decode(ngx.req.get_body_data())
               body.user = 'edited'
               body.added = 1
               ngx.req.set_body_data(cjson.encode(body))
             }",
        ),
        "cache" => (
            "proxy_cache_path %DIRECTORY%/cache keys_zone=z:16m use_temp_path=off;
             open_file_cache max=1000 inactive=600s; open_file_cache_valid 600s;",
            "proxy_cache z; proxy_cache_key $host$uri;",
        ),
        "rl" | "rllocal" | "smooth" => {
            ("limit_req_zone $http_x_api_key zone=z:16m rate=1000000r/s;", "limit_req zone=z burst=100000 nodelay;")
        }
        "metered" => (
            "limit_req_zone $http_authorization zone=z:16m rate=1000000r/s;",
            "limit_req zone=z burst=100000 nodelay; access_log %DIRECTORY%/output.log;",
        ),
        "rldeny" | "smoothdeny" => {
            ("limit_req_zone $http_x_api_key zone=z:16m rate=10r/s;", "limit_req zone=z burst=10 nodelay;")
        }
        _ => ("", ""),
    };
    let load = |name| format!("load_module {}/{name}.so;", program.with_file_name("../lib/nginx/modules").display());
    let modules = if scenario.starts_with("lua") {
        load("ndk_http_module") + &load("ngx_http_lua_module")
    } else {
        String::new()
    };
    fill(include_str!("../../compare/nginx.conf"), &[("MODULES", &*modules), ("HTTP", http), ("LOCATION", location)])
}

fn haproxy(site: &Site<'_>) -> Result<String> {
    let routes = |lookup: &str, key: fn(usize) -> String| {
        let map: String = (0..MANY).map(|index| format!("{} r{index}\n", key(index))).collect();
        fs::write(site.directory.join("routes.map"), map)?;
        anyhow::Ok(format!(
            "http-request set-var(txn.route) {lookup}(%DIRECTORY%/routes.map)
             http-request return status 404 unless {{ var(txn.route) -m found }}
             http-response set-header x-route %[var(txn.route)]"
        ))
    };
    let frontend = match site.scenario {
        "hosts" => routes("req.hdr(host),map_str", |index| format!("h{index}.{SERVER_NAME}"))?,
        "paths" => routes("path,map_beg", |index| format!("/svc{index}/"))?,
        _ => String::new(),
    };
    let only = |scenarios: &[&str], text| if scenarios.contains(&site.scenario) { text } else { "" };
    let parts = [
        ("GLOBAL", only(&["big"], "tune.bufsize 65536")),
        ("BIND", only(&["grpc"], "proto h2")),
        ("SERVER", only(&["grpc", "h2up"], "proto h2")),
        ("FRONTEND", &frontend),
    ];
    Ok(fill(include_str!("../../compare/haproxy.cfg"), &parts))
}

fn envoy(scenario: &str) -> String {
    let filters = match scenario {
        "token" | "bearer" => include_str!("../../compare/envoy-jwt.yaml"),
        "extproc" => include_str!("../../compare/envoy-extproc.yaml"),
        _ => "",
    };
    fill(include_str!("../../compare/envoy.yaml"), &[("FILTERS", filters.replace('\n', "\n          "))])
}
