//! Why a call is refused, and how gRPC says so.

use std::fmt::{self, Write as _};

use octelium_api::{
    Kind,
    status::{self, BadRequest, ErrorInfo, FieldViolation},
    text::shorten,
};
use prost::Message;
use tonic::{Code, Status};

/// Trailers must stay below what clients accept as headers (16 KiB), base64 and percent-encoding included.
const TEXT_BYTES_MAX: usize = 2 * 1024;
const DETAILS_BYTES_MAX: usize = 6 * 1024;

/// One reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// How gRPC classifies it.
    pub code: Code,
    /// The field, e.g. `spec.port`; empty where it isn't about one.
    pub path: String,
    /// A sentence.
    pub message: String,
    /// The reason in `google.rpc.ErrorInfo`, for programs; empty where the code says enough.
    pub reason: &'static str,
}

impl Violation {
    /// Bad input at `path`.
    pub fn at(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self::coded(Code::InvalidArgument, path, message)
    }

    /// Another reason at `path`.
    pub fn coded(code: Code, path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { code, path: path.into(), message: message.into(), reason: "" }
    }

    fn text(&self) -> String {
        match self.path.as_str() {
            "" => self.message.clone(),
            path => format!("{path}: {}", self.message),
        }
    }
}

/// All reasons why a call is refused; nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    /// At least one.
    pub violations: Vec<Violation>,
}

impl Rejection {
    /// One reason that isn't about a field.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { violations: vec![Violation::coded(code, "", message)] }
    }

    /// Bad input at one field.
    pub fn at(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self { violations: vec![Violation::at(path, message)] }
    }

    /// There is no such resource.
    pub fn not_found(kind: Kind, which: &str) -> Self {
        Self::new(Code::NotFound, format!("there is no {kind} `{which}`"))
    }

    /// INVALID_ARGUMENT if any input is bad, as a caller corrects that first; otherwise the first violation's code.
    pub fn code(&self) -> Code {
        let codes = || self.violations.iter().map(|violation| violation.code);
        codes().find(|code| *code == Code::InvalidArgument).or_else(|| codes().next()).unwrap_or(Code::InvalidArgument)
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, Violation { path, message, .. }) in self.violations.iter().enumerate() {
            let (between, colon) = (if index > 0 { "; " } else { "" }, if path.is_empty() { "" } else { ": " });
            write!(f, "{between}{path}{colon}{message}")?;
        }
        Ok(())
    }
}

impl From<Vec<Violation>> for Rejection {
    fn from(violations: Vec<Violation>) -> Self {
        Self { violations }
    }
}

impl From<Violation> for Rejection {
    fn from(violation: Violation) -> Self {
        Self { violations: vec![violation] }
    }
}

impl From<Rejection> for Status {
    fn from(rejection: Rejection) -> Self {
        let code = rejection.code();
        let mut text = String::new();
        for (index, violation) in rejection.violations.iter().enumerate() {
            let sentence = violation.text();
            let separator = if index == 0 { "" } else { "; " };
            if index > 0 && text.len() + separator.len() + sentence.len() > TEXT_BYTES_MAX {
                let rest = rejection.violations.len() - index;
                write!(text, "; and {rest} more").expect("writing to a String can't fail");
                break;
            }
            text.push_str(separator);
            text.push_str(&sentence);
        }
        let text = shorten(&text, TEXT_BYTES_MAX + 32);
        if code != Code::InvalidArgument {
            let reason =
                rejection.violations.iter().map(|violation| violation.reason).find(|reason| !reason.is_empty());
            let Some(reason) = reason else { return Self::new(code, text) };
            let info = ErrorInfo { reason: reason.to_owned(), domain: "octelium.com".to_owned() };
            return status::with_detail(code, text, &info);
        }
        let mut bad = BadRequest::default();
        let mut bytes = 0;
        for violation in &rejection.violations {
            let field = FieldViolation {
                field: shorten(&violation.path, 512),
                description: shorten(&violation.message, TEXT_BYTES_MAX),
            };
            bytes += field.encoded_len() + 4;
            if bytes > DETAILS_BYTES_MAX {
                break;
            }
            bad.field_violations.push(field);
        }
        status::with_detail(code, text, &bad)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_input_names_every_field() {
        let rejection = Rejection::from(vec![
            Violation::at("spec.port", "is too large"),
            Violation::at("spec.mode", "is required"),
        ]);
        let status = Status::from(rejection);
        assert_eq!(status.code(), Code::InvalidArgument);
        assert_eq!(status.message(), "spec.port: is too large; spec.mode: is required");
        let bad = status::details::<BadRequest>(&status);
        let fields: Vec<_> = bad[0].field_violations.iter().map(|field| field.field.as_str()).collect();
        assert_eq!(fields, ["spec.port", "spec.mode"]);
    }

    #[test]
    fn very_many_reasons_fit_into_trailers() {
        let violations: Vec<_> =
            (0..10_000).map(|n| Violation::at(format!("changes[{n}].spec"), "ä".repeat(100))).collect();
        let status = Status::from(Rejection::from(violations));
        assert!(status.message().len() < 2_200 && status.message().contains("more"), "{}", status.message().len());
        assert!(status.details().len() < 10_000, "{}", status.details().len());
        let one = Status::from(Rejection::at("spec", "x".repeat(100_000)));
        assert!(one.message().len() < 2_200 && one.details().len() < 5_000);
    }

    #[test]
    fn bad_input_outweighs_other_reasons() {
        let violations = vec![
            Violation::coded(Code::PermissionDenied, "", "is part of the system"),
            Violation::at("spec", "is missing"),
        ];
        assert_eq!(Rejection::from(violations).code(), Code::InvalidArgument);
    }
}
