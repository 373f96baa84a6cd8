//! Registers the machine of a CLIENT Session as a Device. That is only the client's claim, so it is matched among its
//! own User's Devices alone.

use std::sync::Arc;

use octelium_actors::{login::settings, sessions::SessionEntry};
use octelium_api::{
    Kind, Object,
    auth::{
        RegisterDeviceBeginRequest, RegisterDeviceBeginResponse, RegisterDeviceFinishRequest,
        RegisterDeviceFinishResponse, register_device_begin_request::Info,
    },
    core::{
        Device, Session,
        device::{self, spec::State, status::OsType},
        session, user,
    },
    meta::Metadata,
};
use octelium_consensus::Stored;
use prost::Message;
use tonic::{Code, Status};
use uuid::Uuid;

use super::actor;
use crate::{
    change::{
        plan::{Plan, lasting_reference},
        random,
        rejection::Rejection,
    },
    identity::login::Logins,
};

const PER_USER_DEFAULT: u32 = 32;

fn binding(session: &SessionEntry) -> String {
    format!("device {}", session.reference.uid)
}

fn check(info: &Info) -> Result<(), Rejection> {
    let is_text = |text: &str, max: usize| text.len() <= max && !text.chars().any(char::is_control);
    let fault = match () {
        () if !matches!(OsType::try_from(info.os_type), Ok(OsType::Linux | OsType::Windows | OsType::Mac)) => "osType",
        () if !(32..=64).contains(&info.id.len()) || !info.id.bytes().all(|byte| byte.is_ascii_hexdigit()) => "id",
        () if !is_text(&info.hostname, 253) => "hostname",
        () if !is_text(&info.serial_number, 128) => "serialNumber",
        () if info.mac_addresses.len() > 16 || !info.mac_addresses.iter().all(|address| is_text(address, 64)) => {
            "macAddresses"
        }
        () => return Ok(()),
    };
    Err(Rejection::at(format!("info.{fault}"), "is missing or invalid"))
}

/// The Session, if it can get a Device, and the User's Device with this ID.
fn read(plan: &Plan, entry: &SessionEntry, info: &Info) -> Result<(Arc<Stored>, Option<Arc<Stored>>), Rejection> {
    let stored = plan.state().get(Kind::Session, &entry.reference.uid);
    let stored = stored.ok_or_else(|| Rejection::new(Code::Unauthenticated, "the Session is gone"))?;
    if entry.kind != session::status::Type::Client || entry.is_locked || entry.state == session::spec::State::Rejected {
        return Err(Rejection::new(Code::PermissionDenied, "only an open CLIENT Session can register a Device"));
    }
    if stored.object.owners().any(|uid| plan.state().get(Kind::Device, uid).is_some()) {
        return Err(registered());
    }
    let is_it = |stored: &&Arc<Stored>| matches!(&stored.object, Object::Device(Device { status: Some(status), .. }) if status.id == info.id);
    Ok((stored.clone(), plan.state().owned_by(Kind::Device, &entry.user.reference.uid).find(is_it).cloned()))
}

fn registered() -> Rejection {
    Rejection::new(Code::AlreadyExists, "this machine is registered already")
}

fn link(plan: &mut Plan, stored: &Arc<Stored>, device: &Object) {
    let mut session = Session::try_from(stored.object.clone()).unwrap_or_default();
    session.status.get_or_insert_default().device_ref = Some(lasting_reference(device));
    plan.edit(stored, session);
}

/// The response never has `requests`: the official client would run their commands.
pub async fn begin(
    logins: &Logins,
    entry: &SessionEntry,
    request: RegisterDeviceBeginRequest,
) -> Result<RegisterDeviceBeginResponse, Status> {
    let info = request.info.unwrap_or_default();
    check(&info)?;
    let actor = actor("RegisterDeviceBegin");
    let linking = logins.0.store.change(&actor, |plan| {
        let (session, known) = read(plan, entry, &info)?;
        known.iter().for_each(|device| link(plan, &session, &device.object));
        Ok::<_, Rejection>(known.is_some())
    });
    if linking.await?.value {
        return Err(registered().into());
    }
    let uid = logins.sealer().seal(binding(entry).as_bytes(), &info.encode_to_vec(), logins.now_unix());
    Ok(RegisterDeviceBeginResponse { uid, requests: Vec::new() })
}

pub async fn finish(
    logins: &Logins,
    entry: &SessionEntry,
    request: RegisterDeviceFinishRequest,
) -> Result<RegisterDeviceFinishResponse, Status> {
    let info = logins.sealer().open(binding(entry).as_bytes(), request.uid.as_bytes());
    let info = info.and_then(|bytes| Info::decode(bytes.as_slice()).ok());
    let info = info.ok_or_else(|| Rejection::at("uid", "isn't that of this Session's RegisterDeviceBegin"))?;
    let actor = actor("RegisterDeviceFinish");
    let done = logins.0.store.change(&actor, |plan| {
        let (session, known) = read(plan, entry, &info)?;
        let device = match known {
            Some(stored) => stored.object.clone(),
            None => {
                let device = Object::from(new_device(plan, entry, &info)?);
                plan.make(device.clone());
                device
            }
        };
        link(plan, &session, &device);
        Ok::<_, Rejection>(())
    });
    done.await?;
    Ok(RegisterDeviceFinishResponse {})
}

fn new_device(plan: &Plan, entry: &SessionEntry, info: &Info) -> Result<Device, Rejection> {
    let block = settings(plan.state()).and_then(|spec| spec.device).unwrap_or_default();
    let (state, max) = match entry.user.kind {
        user::spec::Type::Human => block.human.map(|of| (of.default_state(), of.max_per_user)),
        _ => block.workload.map(|of| (of.default_state(), of.max_per_user)),
    }
    .unwrap_or_default();
    let max = if max == 0 { PER_USER_DEFAULT } else { max };
    if plan.state().count_owned_by(Kind::Device, &entry.user.reference.uid) >= max as usize {
        return Err(Rejection::new(Code::PermissionDenied, format!("the User has {max} Devices; delete one first")));
    }
    let system = OsType::try_from(info.os_type).unwrap_or_default();
    let name = format!("{}-{}", system.as_str_name().to_ascii_lowercase(), random::alphanumeric(8));
    let state = if state == State::Unknown { State::Active } else { state };
    Ok(Device {
        metadata: Some(Metadata { name, uid: Uuid::new_v4().to_string(), ..Metadata::default() }),
        spec: Some(device::Spec { state: state.into(), authorization: None }),
        status: Some(device::Status {
            user_ref: Some(lasting_reference(&entry.user.user.stored().object)),
            os_type: system.into(),
            hostname: info.hostname.clone(),
            id: info.id.clone(),
            serial_number: info.serial_number.clone(),
            mac_addresses: info.mac_addresses.clone(),
            ..device::Status::default()
        }),
        ..Device::default()
    })
}
