//! Reads the responses of STS.

/// Only these are repeated in logs.
const ERRORS: [&str; 8] = [
    "AccessDenied",
    "ExpiredTokenException",
    "IDPCommunicationError",
    "IDPRejectedClaim",
    "InvalidIdentityToken",
    "RegionDisabledException",
    "Throttling",
    "ValidationError",
];

/// The content of the first element of this name. Those that are read have no attributes or entities.
fn element<'x>(xml: &'x str, name: &str) -> Option<&'x str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once(&format!("</{name}>"))?.0.trim())
}

pub(super) fn error_code(xml: &str) -> Option<&'static str> {
    let code = element(xml, "Code")?;
    ERRORS.into_iter().find(|known| *known == code)
}

/// The key's ID, its secret and the session's token.
pub(super) fn credentials(xml: &str) -> [Option<&str>; 3] {
    let credentials = element(xml, "Credentials");
    ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| element(credentials?, name))
}
