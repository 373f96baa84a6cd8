//! Registering this machine as a Device.

use std::env;

use aws_lc_rs::digest;
use octelium_api::auth::{
    RegisterDeviceBeginRequest, RegisterDeviceFinishRequest,
    register_device_begin_request::{Info, info::OsType},
    register_device_begin_response::request::Type,
};
use tonic::Code;

use crate::{
    exit::{self, Exit},
    rpc,
    session::Cluster,
};

/// Registers this machine, or gives the Session the Device that it already is.
///
/// # Errors
/// If the server refuses, or asks for more than this program gives.
pub(crate) async fn register(cluster: &mut Cluster) -> anyhow::Result<()> {
    let request = RegisterDeviceBeginRequest { info: Some(info()) };
    let begun = match cluster.auth(async |auth| auth.register_device_begin(request.clone()).await).await {
        Err(error) if error.downcast_ref().map(rpc::Error::code) == Some(Code::AlreadyExists) => return Ok(()),
        begun => begun?,
    };
    if !begun.requests.is_empty() {
        // Nobody here agreed to what a server wants to run or read on this machine.
        let wanted: Vec<_> = begun
            .requests
            .iter()
            .map(|request| match &request.r#type {
                Some(Type::Command(command)) => format!("run `{} {}`", command.command, command.args.join(" ")),
                Some(Type::File(file)) => format!("read {}", file.path),
                None => "something that this program doesn't know".to_owned(),
            })
            .collect();
        let text = format!("the server wants to {} here, which this program doesn't do", wanted.join(", "));
        return Err(exit::Error::new(Exit::Failed, text).into());
    }
    let finish = RegisterDeviceFinishRequest { uid: begun.uid, responses: Vec::new() };
    cluster.auth(async |auth| auth.register_device_finish(finish.clone()).await).await.map(drop)
}

/// Whether this machine has an ID. Most containers have none.
pub fn is_identified() -> bool {
    octelium_platform::machine_id().is_some()
}

/// What is told of this machine. What isn't known is left out.
fn info() -> Info {
    let os_type = match env::consts::OS {
        "linux" => OsType::Linux,
        "macos" => OsType::Mac,
        "windows" => OsType::Windows,
        _ => OsType::Unknown,
    };
    let hostname = octelium_platform::host_name().unwrap_or_default();
    let id = octelium_platform::machine_id().unwrap_or_else(|| hostname.clone());
    // machine-id(5) asks to keep it off the network. Octelium's own client sends the same hash, so both are one Device.
    let id = digest::digest(&digest::SHA256, id.as_bytes()).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    Info { os_type: os_type.into(), hostname, id, ..Default::default() }
}
