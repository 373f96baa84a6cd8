//! Tells a command line what its own Session still needs. No other call shows that to an ordinary User.

use octelium_actors::{
    access::{AccessDecision, Reason},
    sessions::gate::Gate,
};
use octelium_api::status::{ErrorInfo, with_detail};
use tonic::{Code, Status};

/// The status of a call that was denied for want of a second factor or an approved Device.
pub fn status(decision: &AccessDecision) -> Option<Status> {
    let Reason::Gate(gate) = decision.reason else { return None };
    let message = match gate {
        Gate::AuthenticationRequired => "this Session must show a second factor first: run `octeliumctl login`",
        Gate::RegistrationRequired => "this Session must register a second factor first: run `octeliumctl login`",
        Gate::DeviceNotActive => {
            "this Session's Device isn't approved: an administrator does that with `octeliumctl approve device NAME`"
        }
        _ => return None,
    };
    let info = ErrorInfo { reason: gate.name().to_owned(), domain: "octelium.com".to_owned() };
    Some(with_detail(Code::PermissionDenied, message.to_owned(), &info))
}
