//! The block of a managed container.

mod pod;

use std::collections::HashSet;

use super::Report;
use crate::container::{
    Container, Credentials, Env, Probe, SecurityContext,
    credentials::{self, username_password::password},
    env, probe, volume,
};

/// Containers of one Service, with those of named configurations and plugins.
const CONTAINERS_MAX: usize = 100;
const REPLICAS_MAX: u32 = 100;
const USER_MAX: u32 = 1_000_000;

/// Counts the containers of a Service that is otherwise valid, and so has a bounded number of configurations.
pub(super) fn count(spec: &crate::core::service::Spec, report: &mut Report) {
    if report.list.is_empty()
        && let Some(surplus) = crate::container::all(spec).get(CONTAINERS_MAX)
    {
        report.add(&surplus.path, format!("a Service can have at most {CONTAINERS_MAX} containers"));
    }
}

pub(super) fn check(path: &str, block: &Container, report: &mut Report) {
    image_and_port(path, &block.image, block.port.into(), report);
    if block.replicas > REPLICAS_MAX {
        report.add(&format!("{path}.replicas"), format!("at most {REPLICAS_MAX}"));
    }
    for (member, words) in [("command", &block.command), ("args", &block.args)] {
        each(&format!("{path}.{member}"), words, 64, report, |path, word, report| report.length(path, word, 1024));
    }
    each(&format!("{path}.env"), &block.env, 32, report, variable);
    if let Some(credentials) = &block.credentials {
        login(&format!("{path}.credentials"), credentials, report);
    }
    if let Some(limits) = &block.resource_limit
        && report.count(&format!("{path}.resourceLimit.ext"), limits.ext.len(), 100)
    {
        for (name, quantity) in &limits.ext {
            if !is_made_of(name, "-_./") || !is_made_of(quantity, "-+.") {
                let message = "expected a resource and its quantity, like `nvidia.com/gpu: \"1\"`";
                report.add(&format!("{path}.resourceLimit.ext"), message);
            }
        }
    }
    if let Some(context) = &block.security_context {
        security(&format!("{path}.securityContext"), context, report);
    }
    pod::check(path, block, report);
    volumes(path, block, report);
    for (member, block) in [("livenessProbe", &block.liveness_probe), ("readinessProbe", &block.readiness_probe)] {
        if let Some(block) = block {
            check_probe(&format!("{path}.{member}"), block, report);
        }
    }
    if block.liveness_probe.as_ref().is_some_and(|probe| probe.success_threshold > 1) {
        report.add(&format!("{path}.livenessProbe.successThreshold"), "can only be 1");
    }
}

/// Whether the image's name is valid is left to the runtime, whose answer shows in the status.
pub(super) fn image_and_port(path: &str, image: &str, number: i64, report: &mut Report) {
    let at = format!("{path}.image");
    report.length(&at, image, 256);
    if image.is_empty() || !image.bytes().all(|byte| byte.is_ascii_graphic()) {
        report.add(&at, "expected an image without spaces, like `ghcr.io/org/my-api:v1`");
    }
    port(path, number, report);
}

fn port(path: &str, number: i64, report: &mut Report) {
    if !(1..=65535).contains(&number) {
        report.add(&format!("{path}.port"), "expected a port of the container, 1 to 65535");
    }
}

fn each<'a, T>(
    path: &str,
    items: &'a [T],
    max: usize,
    report: &mut Report,
    mut check: impl FnMut(&str, &'a T, &mut Report),
) {
    if report.count(path, items.len(), max) {
        for (index, item) in items.iter().enumerate() {
            check(&format!("{path}[{index}]"), item, report);
        }
    }
}

/// 1 to 150 ASCII letters, digits and characters of `others`.
fn is_made_of(text: &str, others: &str) -> bool {
    (1..=150).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

fn object_name(path: &str, name: &str, report: &mut Report) {
    if !is_made_of(name, "-.") || name.starts_with(['-', '.']) || name.contains(|c: char| c.is_ascii_uppercase()) {
        report.add(path, "expected a Kubernetes name: at most 150 lower-case letters, digits, `-` and `.`");
    }
}

fn variable(path: &str, variable: &Env, report: &mut Report) {
    let at = format!("{path}.name");
    report.length(&at, &variable.name, 256);
    if variable.name.is_empty() || variable.name.contains(|c: char| c == '=' || c.is_control()) {
        report.add(&at, "expected a name without `=` and control characters");
    }
    match &variable.r#type {
        Some(env::Type::Value(value)) => report.length(&format!("{path}.value"), value, 2048),
        Some(env::Type::FromSecret(name)) => report.owned_name(&format!("{path}.fromSecret"), name),
        Some(env::Type::KubernetesSecretRef(entry)) => {
            object_name(&format!("{path}.kubernetesSecretRef.name"), &entry.name, report);
            if !is_made_of(&entry.key, "-_.") {
                let message = "expected 1 to 150 letters, digits, `-`, `_` and `.`";
                report.add(&format!("{path}.kubernetesSecretRef.key"), message);
            }
        }
        None => report.add(path, "needs `value`, `fromSecret` or `kubernetesSecretRef`"),
    }
}

fn login(path: &str, block: &Credentials, report: &mut Report) {
    let Some(credentials::Type::UsernamePassword(login)) = &block.r#type else {
        return report.add(path, "needs `usernamePassword`");
    };
    let path = format!("{path}.usernamePassword");
    report.length(&format!("{path}.username"), &login.username, 256);
    if login.username.is_empty() {
        report.add(&format!("{path}.username"), "missing");
    }
    let secret = login.password.as_ref().and_then(|password| password.r#type.as_ref());
    let secret = secret.map_or("", |password::Type::FromSecret(name)| name);
    report.owned_name(&format!("{path}.password.fromSecret"), secret);
    if !login.server.is_empty() && !is_made_of(&login.server, "-.:") {
        report.add(&format!("{path}.server"), "expected `host` or `host:port`, like `ghcr.io`");
    }
}

fn security(path: &str, context: &SecurityContext, report: &mut Report) {
    if context.run_as_user > USER_MAX {
        report.add(&format!("{path}.runAsUser"), format!("at most {USER_MAX}"));
    }
    if context.run_as_image_user && context.run_as_user != 0 {
        report.add(&format!("{path}.runAsImageUser"), "can't be set together with `runAsUser`");
    }
    let Some(capabilities) = &context.capabilities else { return };
    for (member, names) in [("add", &capabilities.add), ("drop", &capabilities.drop)] {
        each(&format!("{path}.capabilities.{member}"), names, 64, report, |path, name, report| {
            let is_upper_case = name.starts_with(|c: char| c.is_ascii_uppercase()) && *name == name.to_uppercase();
            if !is_upper_case || !is_made_of(name, "_") || name.len() > 30 || name.starts_with("CAP_") {
                report.add(path, "expected `ALL`, or a capability without `CAP_`, like `NET_BIND_SERVICE`");
            } else if member == "drop" && capabilities.add.iter().any(|added| added == name || added == "ALL") {
                report.add(path, "is also in `add`; a container has only the capabilities that `add` lists");
            }
        });
    }
}

fn volumes(path: &str, block: &Container, report: &mut Report) {
    let (mut names, mut places) = (HashSet::new(), HashSet::new());
    each(&format!("{path}.volumes"), &block.volumes, 32, report, |path, volume, report| {
        report.plain_name(&format!("{path}.name"), &volume.name);
        if !names.insert(&volume.name) {
            report.add(&format!("{path}.name"), "is given twice; a parent's volumes count, too");
        }
        match &volume.r#type {
            Some(volume::Type::PersistentVolumeClaim(claim)) => {
                object_name(&format!("{path}.persistentVolumeClaim.name"), &claim.name, report);
            }
            Some(volume::Type::EmptyDir(_)) => {}
            None => report.add(path, "needs `persistentVolumeClaim` or `emptyDir`"),
        }
    });
    each(&format!("{path}.volumeMounts"), &block.volume_mounts, 32, report, |path, mount, report| {
        if !names.contains(&mount.name) {
            report.add(&format!("{path}.name"), "expected the name of one of the `volumes`");
        }
        let at = format!("{path}.mountPath");
        report.length(&at, &mount.mount_path, 1024);
        if !mount.mount_path.starts_with('/') || mount.mount_path.contains(|c: char| ":,".contains(c) || c.is_control())
        {
            report.add(&at, "expected an absolute path without `:` and `,`, like `/data`");
        } else if !places.insert(&mount.mount_path) {
            report.add(&at, "is given twice");
        }
        let at = format!("{path}.subPath");
        report.length(&at, &mount.sub_path, 256);
        if mount.sub_path.starts_with('/') || mount.sub_path.split('/').any(|part| part == "..") {
            report.add(&at, "expected a relative path without `..`");
        }
    });
}

fn check_probe(path: &str, block: &Probe, report: &mut Report) {
    match &block.r#type {
        Some(probe::Type::HttpGet(get)) => {
            port(&format!("{path}.httpGet"), get.port.into(), report);
            let at = format!("{path}.httpGet.path");
            report.length(&at, &get.path, 512);
            if !(get.path.is_empty() || get.path.starts_with('/') && get.path.bytes().all(|b| b.is_ascii_graphic())) {
                report.add(&at, "expected a path like `/healthz`");
            }
        }
        Some(probe::Type::TcpSocket(socket)) => port(&format!("{path}.tcpSocket"), socket.port.into(), report),
        Some(probe::Type::Grpc(grpc)) => port(&format!("{path}.grpc"), grpc.port.into(), report),
        None => report.add(path, "needs `httpGet`, `tcpSocket` or `grpc`"),
    }
    for (member, value) in [
        ("initialDelaySeconds", block.initial_delay_seconds),
        ("timeoutSeconds", block.timeout_seconds),
        ("periodSeconds", block.period_seconds),
        ("successThreshold", block.success_threshold),
        ("failureThreshold", block.failure_threshold),
    ] {
        if value < 0 {
            report.add(&format!("{path}.{member}"), "can't be negative");
        }
    }
}
