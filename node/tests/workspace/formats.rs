//! The crates in `api/formats` read and write other people's formats, and know nothing of the gateway or the machine.

use std::{fs, path::Path};

use serde_json::Value;

use crate::{packages, root};

/// What opens files and sockets in the standard library.
const STANDARD: [&str; 8] =
    ["fs", "TcpListener", "TcpStream", "ToSocketAddrs", "UdpSocket", "UnixDatagram", "UnixListener", "UnixStream"];
/// The libraries that the workspace uses for that.
const LIBRARIES: [&str; 7] = ["hyper", "mio", "nix", "rustix", "socket2", "tempfile", "tokio"];

fn formats() -> Vec<Value> {
    let folder = root().join("api/formats");
    let mut packages = packages();
    packages.retain(|package| Path::new(package["manifest_path"].as_str().unwrap()).starts_with(&folder));
    assert_eq!(packages.len(), fs::read_dir(folder).unwrap().count());
    packages
}

#[test]
fn a_format_depends_only_on_formats_and_the_catalog() {
    let formats = formats();
    for format in &formats {
        for dependency in format["dependencies"].as_array().unwrap() {
            let name = dependency["name"].as_str().unwrap();
            let is_allowed = match name.strip_prefix("octelium-") {
                Some(own) => own == "catalog" || formats.iter().any(|other| other["name"] == name),
                None => dependency["kind"] == "dev" || !LIBRARIES.contains(&name),
            };
            assert!(is_allowed, "the format {} may not depend on {name}", format["name"]);
        }
    }
}

#[test]
fn a_format_opens_no_file_or_socket() {
    let source = |format: &Value| Path::new(format["manifest_path"].as_str().unwrap()).with_file_name("src");
    let mut paths: Vec<_> = formats().iter().map(source).collect();
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension() == Some("rs".as_ref()) && !path.ends_with("tests.rs") {
            let text = fs::read_to_string(&path).unwrap();
            let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            let mut names = code.split(|sign: char| !sign.is_alphanumeric() && sign != '_');
            assert_eq!(names.find(|name| STANDARD.contains(name)), None, "in {}", path.display());
        }
    }
}
