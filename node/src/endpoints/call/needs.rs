//! The methods that need more of the node than their message.

use octelium_proxy::grpc;

const AUTH_PACKAGE: &str = "octelium.api.main.auth.v1";
const LOGIN_SERVICE: &str = "octelium.control.v1.LoginService";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// It is a part of logging in, so anybody may call it, for a short time.
    NoSession,
    /// It is answered even if the views are too old, to those who may ask it by the last view.
    OldViews,
    /// The same, but the control plane is told so, and answers with nothing but the outage.
    OutageOnly,
    /// It may wait for long. A node that stops ends it, and the caller asks again.
    EndAtDrain,
    /// It opens a tunnel, and its messages go on for as long as that lasts.
    Tunnel,
    /// It asks the servers of an MCP Service.
    Tools,
    /// It rehearses a request, for which it may ask MCP servers too.
    Rehearsal,
    /// It asks the providers of models.
    Models,
    /// It asks Services for their lists of models, as its caller.
    ModelLists,
    /// It shows prompts, so each call leaves a record that names what it asked for.
    Audit,
}

/// Whether the method at `path` needs no Session.
pub fn is_login(path: &str) -> bool {
    of(path) == Some(Need::NoSession)
}

/// `path`: as in a call, `/package.Service/Method`.
pub fn of(path: &str) -> Option<Need> {
    match path {
        // It tells how the nodes are and nothing of what they serve, and people need it most without a leader.
        "/octelium.control.v1.ControlService/GetCluster" => Some(Need::OldViews),
        // Every refusal recommends it. From old views, it only tells that the outage was the cause.
        "/octelium.control.v1.ControlService/ExplainDecision" => Some(Need::OutageOnly),
        "/octelium.control.v1.ControlService/WaitForChange" => Some(Need::EndAtDrain),
        "/octelium.control.v1.ControlService/PreviewTools" => Some(Need::Tools),
        "/octelium.control.v1.ControlService/ExplainRequest" => Some(Need::Rehearsal),
        "/octelium.control.v1.ControlService/CheckModels" => Some(Need::Models),
        "/octelium.control.v1.ControlService/ListOfferedModels" => Some(Need::ModelLists),
        "/octelium.control.v1.ControlService/ReadCallContent" => Some(Need::Audit),
        "/octelium.api.main.user.v1.MainService/Connect" => Some(Need::Tunnel),
        _ => grpc::parse_path(path)
            .filter(|name| name.package == AUTH_PACKAGE || name.service_full_name == LOGIN_SERVICE)
            .map(|_| Need::NoSession),
    }
}
