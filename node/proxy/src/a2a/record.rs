//! `entry.info.http.a2a` of a record. It has IDs as the caller knows them, and no content.

use octelium_a2a::IdKind;

use super::{Call, refusal};
use crate::{observe::access_log::members::Members, respond::Rejection};

pub(crate) fn write(out: &mut impl Members, call: &Call, rejection: Option<&Rejection>) {
    let summary = call.summary.borrow();
    out.plain("method", call.method().unwrap_or_default().as_bytes());
    if let Some(request) = call.request.get() {
        out.plain("protocolVersion", request.version.name().as_bytes());
        for (key, kind, of_response) in
            [("taskID", IdKind::Task, &summary.task), ("contextID", IdKind::Context, &summary.context)]
        {
            let id = request.shown(kind).unwrap_or(of_response.into());
            if !id.is_empty() {
                out.text(key, &id);
            }
        }
    }

    if !summary.state.is_empty() {
        out.plain("state", summary.state.as_bytes());
    }
    let refused = rejection.filter(|_| call.request.get().is_some()).map(|it| refusal::rpc_code(call, it.code));
    if let Some(code) = refused.or(summary.error_code) {
        out.number("errorCode", code.into());
    }
}
