//! The fields of a form that was sent, and the ID by which it acts once.

use askama::Template;
use octelium_tokens::browser::{derive, random};
use tonic::Code;
use url::form_urlencoded;

use super::{Console, api::Failure, chart::Html};

/// The longest text in a field of a large form.
pub const DOCUMENT_BYTES_MAX: usize = 1 << 20;
const FIELDS_MAX: usize = 1000;
/// How long a form that [`Console::once`] guards can be sent.
const LIFE_SECONDS: i64 = 12 * 3600;

#[derive(Default)]
pub struct Form(Vec<(String, String)>);

impl Form {
    pub fn parse(body: &[u8]) -> Self {
        // Browsers send each line break as CRLF.
        let fields = form_urlencoded::parse(body).map(|(name, value)| (name.into_owned(), value.replace("\r\n", "\n")));
        Self(fields.take(FIELDS_MAX).collect())
    }
}

#[derive(Template)]
#[template(
    ext = "html",
    source = r#"<input type="hidden" name="csrf" value="{{ csrf }}"><input type="hidden" name="request" value="{{ id }}">"#
)]
struct Hidden<'a> {
    csrf: &'a str,
    id: String,
}

impl Console {
    /// What every form that is posted must contain: the token against forgery, and a new ID.
    pub(super) fn hidden_fields(&self) -> Html {
        Html::of(&Hidden { csrf: &self.surroundings.csrf, id: format!("{}.{}", self.now_unix, random()) })
    }

    /// Without the spaces around it; empty if it is missing.
    pub(super) fn field(&self, name: &str) -> String {
        self.fields(name).next().unwrap_or_default().trim().to_owned()
    }

    /// All values of a field, as they were typed.
    pub(super) fn fields(&self, name: &str) -> impl Iterator<Item = &str> {
        self.form.0.iter().filter(move |(is, _)| is == name).map(|(_, value)| value.as_str())
    }

    /// The form's ID, in a shape that no other Session can use up, and when the form was made.
    pub(super) fn request_id(&self) -> Result<(String, i64), Failure> {
        let id = self.field("request");
        let made_unix = id.split_once('.').and_then(|(made, _)| made.parse().ok());
        let incomplete = || Failure::new(Code::InvalidArgument, "the form is incomplete; open it again");
        let own = derive("console form", format!("{:x} {id}", self.caller.session).as_bytes());
        Ok((own, made_unix.ok_or_else(incomplete)?))
    }

    /// Succeeds once for each form, at whichever node. It guards calls that take no request ID, and writes to the cluster's state, so
    /// it comes after the check that the visitor may make them.
    pub(super) async fn once(&self) -> Result<(), Failure> {
        let (id, made_unix) = self.request_id()?;
        if self.now_unix.abs_diff(made_unix) > LIFE_SECONDS.unsigned_abs() {
            return Err(Failure::new(Code::FailedPrecondition, "the form is too old; open it again"));
        }
        match self.logins.spend_form(&id, made_unix + LIFE_SECONDS).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(Failure::new(Code::Aborted, SENT_BEFORE)),
            Err(refusal) => Err(Failure::new(Code::Unavailable, refusal.reason.sentence())),
        }
    }
}

pub const SENT_BEFORE: &str = "this form was sent before, so nothing more was changed";
