//! A managed container as the Engine API describes it.

use octelium_api::container::{env, volume};
use octelium_control::containers::{SecretValues, Workload};
use serde_json::{Map, Value, json};

use super::{
    engine::{CONTAINER_LABEL, NODE_LABEL, PORT_LABEL, REVISION_LABEL},
    probe,
};

/// The body of `POST /containers/create`.
pub fn container(node: &str, workload: &Workload, secrets: &SecretValues) -> Value {
    let container = &workload.container;
    let variables = workload.variables().into_iter().filter_map(|(name, source)| match source {
        env::Type::Value(value) => Some(format!("{name}={value}")),
        _ => secrets.variables.get(name).map(|value| format!("{name}={}", value.as_str())),
    });
    let probed = container.readiness_probe.iter().chain(&container.liveness_probe).map(probe::port);
    let ports: Vec<_> = probed.chain([container.port]).map(|port| format!("{port}/tcp")).collect();
    let for_each_port = |value: Value| ports.iter().map(|port| (port, value.clone())).collect::<Value>();
    let (millicores, megabytes) = workload.limits();
    let (volumes, tmpfs) = mounts(workload);
    json!({
        "Image": container.image,
        "Entrypoint": Some(&container.command).filter(|words| !words.is_empty()),
        "Cmd": Some(&container.args).filter(|words| !words.is_empty()),
        "Env": variables.collect::<Value>(),
        "User": workload.user().map(|user| format!("{user}:{user}")),
        "StopTimeout": 30,
        "ExposedPorts": for_each_port(json!({})),
        "Labels": {
            NODE_LABEL: node,
            CONTAINER_LABEL: workload.object_name(node),
            REVISION_LABEL: secrets.revision,
            PORT_LABEL: container.port.to_string(),
        },
        "HostConfig": {
            "PortBindings": for_each_port(json!([{ "HostIp": "127.0.0.1", "HostPort": "" }])),
            "CpuPeriod": 100_000,
            // The kernel's shortest quota is a millisecond.
            "CpuQuota": u64::from(millicores.max(10)) * 100,
            "Memory": u64::from(megabytes) << 20,
            "CapDrop": ["ALL"],
            "CapAdd": workload.capabilities(),
            "SecurityOpt": ["no-new-privileges"],
            "ReadonlyRootfs": workload.is_read_only(),
            "Sysctls": { "net.ipv4.ip_unprivileged_port_start": "1" },
            "Mounts": volumes,
            "Tmpfs": tmpfs,
        },
    })
}

/// A claim is a named volume. Its prefix keeps the machine's other volumes out of reach.
fn mounts(workload: &Workload) -> (Vec<Value>, Map<String, Value>) {
    let (mut volumes, mut tmpfs) = (Vec::new(), Map::new());
    for mount in &workload.container.volume_mounts {
        let volume = workload.container.volumes.iter().find(|volume| volume.name == mount.name);
        match volume.and_then(|volume| volume.r#type.as_ref()) {
            Some(volume::Type::PersistentVolumeClaim(claim)) => volumes.push(json!({
                "Type": "volume",
                "Source": format!("octelium-claim-{}", claim.name),
                "Target": mount.mount_path,
                "ReadOnly": mount.read_only,
            })),
            Some(volume::Type::EmptyDir(empty)) => {
                let access = if mount.read_only { "ro" } else { "rw" };
                // For tmpfs too, a size of 0 is no limit.
                let options = format!("{access},exec,mode=1777,size={}m", empty.size_limit_megabytes);
                tmpfs.insert(mount.mount_path.clone(), options.into());
            }
            None => {}
        }
    }
    (volumes, tmpfs)
}
