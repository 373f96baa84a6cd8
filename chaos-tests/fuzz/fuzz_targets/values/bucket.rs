//! The errors of S3 and its imitations.

#[path = "../../../../node/proxy/src/upstream/bucket/refusal.rs"]
mod refusal;

use http::{HeaderValue, StatusCode};
use octelium_api::control::DependencyFault;

/// `refusal` expects it here.
fn fault(problem: String, remedy: &str) -> DependencyFault {
    DependencyFault { problem, remedy: remedy.to_owned(), is_warning: false }
}

/// What is shown of one is short, fits on a line, and lacks the session token.
pub fn error(body: &[u8]) {
    const TOKEN: &str = "open/sesame=";
    let fault = refusal::Refusal::read(StatusCode::FORBIDDEN, body, Some(&HeaderValue::from_static(TOKEN))).fault();
    for text in [fault.problem, fault.remedy] {
        assert!(text.len() <= 512 && !text.contains(char::is_control) && !text.contains(TOKEN), "{text}");
    }
}
