//! `api/generated` holds what the `.proto` files compile to, so that building the gateway needs no compiler for them. After a
//! change in `api/proto`, write it again: `UPDATE=1 cargo test --workspace --test api generated::`.

mod services;

use std::{
    collections::{BTreeMap, HashSet},
    env,
    error::Error,
    ffi::OsString,
    fmt::Write,
    fs,
    path::Path,
};

use octelium_api::level::Level;
use prost_reflect::{
    DescriptorPool, FileDescriptor, Kind, MessageDescriptor,
    prost::Message,
    prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet},
};

const PROTOS: &[&str] = &[
    "octelium/api/main/meta/v1/meta.proto",
    "octelium/api/main/core/v1/core.proto",
    "octelium/api/main/auth/v1/auth.proto",
    "octelium/api/main/user/v1/user.proto",
    "octelium/control/v1/control.proto",
];

#[test]
fn the_generated_files_match_the_proto_files() {
    let committed = Path::new(env!("CARGO_MANIFEST_DIR")).join("generated");
    if env::var_os("UPDATE").is_some() {
        fs::remove_dir_all(&committed).unwrap();
        generate(&committed).unwrap();
    }
    let fresh = tempfile::tempdir().unwrap();
    generate(fresh.path()).unwrap();
    for folder in ["", "clients"] {
        let (committed, fresh) = (files(&committed.join(folder)), files(&fresh.path().join(folder)));
        let stale: HashSet<_> =
            committed.keys().chain(fresh.keys()).filter(|name| committed.get(*name) != fresh.get(*name)).collect();
        assert!(stale.is_empty(), "{stale:?} in api/generated/{folder} are stale: run this test with UPDATE=1");
    }
}

fn files(folder: &Path) -> BTreeMap<OsString, Vec<u8>> {
    let entries = fs::read_dir(folder).expect("the folder exists").flatten().filter(|entry| entry.path().is_file());
    entries.map(|entry| (entry.file_name(), fs::read(entry.path()).expect("the file is readable"))).collect()
}

/// Writes messages, servers, clients, descriptors and comments to `out`.
fn generate(out: &Path) -> Result<(), Box<dyn Error>> {
    let clients = out.join("clients");
    fs::create_dir_all(&clients)?;
    let descriptors = protox::compile(PROTOS, [Path::new(env!("CARGO_MANIFEST_DIR")).join("proto")])?;
    let pool = DescriptorPool::from_file_descriptor_set(descriptors.clone())?;
    let docs = docs(&pool)?;
    fs::write(out.join("levels.txt"), levels(&docs))?;
    fs::write(out.join("docs.txt"), docs)?;
    let bare = without_sources(&descriptors);
    fs::write(out.join("descriptors.bin"), bare.encode_to_vec())?;
    for kind in pool.all_messages().filter(is_kind) {
        fs::write(out.join(format!("{}.bin", kind.name())), only(&kind, &bare).encode_to_vec())?;
    }

    // Messages, and servers that refuse what they don't know. Maps are ordered, so that equal messages have equal bytes.
    let mut messages = prost_build::Config::new();
    messages.enable_type_names();
    // Every resource takes the room of the largest kind, and few have these blocks.
    for block in ["HTTP.llm", "HTTP.mcp", "type.llm", "type.mcp", "Upstream.type.container"] {
        messages.boxed(format!(".octelium.api.main.core.v1.Service.Spec.Config.{block}"));
    }
    messages
        .boxed(".octelium.api.main.core.v1.Condition.type.select")
        .service_generator(Box::new(services::Servers))
        .btree_map(["."])
        .out_dir(out)
        .include_file("pb.rs")
        .compile_fds(descriptors.clone())?;

    prost_build::Config::new()
        .service_generator(Box::new(services::Clients))
        .out_dir(&clients)
        .extern_path(".octelium", "crate::pb::octelium")
        .include_file("clients.rs")
        .compile_fds(descriptors)?;
    Ok(())
}

/// What every program carries: names, numbers, types and options. Comments and positions are most of the size.
fn without_sources(descriptors: &FileDescriptorSet) -> FileDescriptorSet {
    let mut descriptors = descriptors.clone();
    descriptors.file.iter_mut().for_each(|file| file.source_code_info = None);
    descriptors
}

/// Resources are the messages that have metadata, and say of which kind they are.
fn is_kind(message: &MessageDescriptor) -> bool {
    message.package_name() == "octelium.api.main.core.v1"
        && message.parent_message().is_none()
        && ["apiVersion", "kind", "metadata", "spec"].iter().all(|name| message.get_field_by_name(name).is_some())
}

/// What `root` is made of, and nothing else: a command that shows one kind need not wait until all are known.
fn only(root: &MessageDescriptor, all: &FileDescriptorSet) -> FileDescriptorSet {
    let mut kept = HashSet::new();
    let mut open = vec![root.clone()];
    while let Some(message) = open.pop() {
        if !kept.insert(message.full_name().to_owned()) {
            continue;
        }
        for field in message.fields() {
            match field.kind() {
                Kind::Message(inner) => open.push(inner),
                Kind::Enum(choices) => drop(kept.insert(choices.full_name().to_owned())),
                _ => {}
            }
        }
    }
    let mut files = all.clone();
    for file in &mut files.file {
        let package = file.package().to_owned();
        file.service.clear();
        keep(&mut file.message_type, &mut file.enum_type, &package, &kept);
    }
    files.file.retain(|file| !file.message_type.is_empty() || !file.enum_type.is_empty());
    let names: HashSet<_> = files.file.iter().map(|file| file.name().to_owned()).collect();
    files.file.iter_mut().for_each(|file| file.dependency.retain(|name| names.contains(name)));
    files
}

/// A message that isn't kept itself stays as the scope of those within it that are.
fn keep(
    messages: &mut Vec<DescriptorProto>,
    enums: &mut Vec<EnumDescriptorProto>,
    scope: &str,
    kept: &HashSet<String>,
) {
    enums.retain(|choices| kept.contains(&format!("{scope}.{}", choices.name())));
    messages.retain_mut(|message| {
        let name = format!("{scope}.{}", message.name());
        keep(&mut message.nested_type, &mut message.enum_type, &name, kept);
        let is_kept = kept.contains(&name);
        if !is_kept {
            message.field.clear();
            message.oneof_decl.clear();
        }
        is_kept || !message.nested_type.is_empty() || !message.enum_type.is_empty()
    });
}

/// The comments above messages, their fields, enums, their values and methods: a line for each, `full.name<tab>comment`.
fn docs(pool: &DescriptorPool) -> Result<String, std::fmt::Error> {
    let mut lines = String::new();
    for message in pool.all_messages().filter(|message| message.full_name().starts_with("octelium.")) {
        let file = message.parent_file();
        line(&mut lines, &file, message.path(), message.full_name())?;
        for field in message.fields() {
            line(&mut lines, &file, field.path(), field.full_name())?;
        }
    }
    for choices in pool.all_enums().filter(|choices| choices.full_name().starts_with("octelium.")) {
        let file = choices.parent_file();
        line(&mut lines, &file, choices.path(), choices.full_name())?;
        for value in choices.values() {
            // Protocol Buffers put values beside their enum; here they stand in it.
            line(&mut lines, &file, value.path(), &format!("{}.{}", choices.full_name(), value.name()))?;
        }
    }
    for service in pool.services() {
        for method in service.methods() {
            line(&mut lines, &service.parent_file(), method.path(), method.full_name())?;
        }
    }
    Ok(lines)
}

/// A line `full.name N` for each comment that ends with `Since level N.`
fn levels(docs: &str) -> String {
    let line = |line: &str| {
        let (name, comment) = line.split_once('\t')?;
        let level = comment.rsplit_once("Since level ")?.1.strip_suffix('.').and_then(|number| number.parse().ok());
        let level = level.map(Level).filter(|level| (Level::RECORDED..=Level::CURRENT).contains(level));
        Some(format!(
            "{name} {}\n",
            level.unwrap_or_else(|| panic!("{name} must end with a level of api/src/level.rs"))
        ))
    };
    docs.lines().filter_map(line).collect()
}

fn line(lines: &mut String, file: &FileDescriptor, path: &[i32], name: &str) -> std::fmt::Result {
    let locations = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    let comment =
        locations.filter(|location| location.path == path).find_map(|location| location.leading_comments.as_deref());
    match comment {
        Some(comment) => writeln!(lines, "{name}\t{}", comment.split_whitespace().collect::<Vec<_>>().join(" ")),
        None => Ok(()),
    }
}
