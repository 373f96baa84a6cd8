//! Those of Envoy's attributes that have a meaning here.

use http::StatusCode;
use octelium_api::validate::Violation;
use octelium_policy::{Request, Value};

use super::encode::Encoder;
use super::mode::Direction;
use crate::{Call, Host, edits};

/// The attributes that `ctx.request` doesn't have.
const REQUEST_ID: &str = "request.id";
const RESPONSE_CODE: &str = "response.code";

type Attribute = (&'static str, fn(&dyn Request) -> Option<Value>);

const OF_REQUEST: &[Attribute] = &[
    ("request.path", |request| text(request.uri())),
    ("request.url_path", |request| request.uri().split('?').next().and_then(text)),
    ("request.query", |request| text(request.uri().split_once('?').map_or("", |(_, query)| query))),
    ("request.host", |request| text(request.host())),
    ("request.scheme", |request| text(request.scheme())),
    ("request.method", |request| text(request.method())),
    ("request.protocol", |request| text(&request.protocol().replace("2.0", "2"))),
    ("request.size", |request| (request.size() >= 0).then(|| Value::Int(request.size()))),
    ("request.referer", |request| text(&request.header("referer")?)),
    ("request.useragent", |request| text(&request.header("user-agent")?)),
    ("source.address", |request| text(request.ip())),
];

fn text(text: &str) -> Option<Value> {
    Some(Value::string(text))
}

/// The attributes that a configuration names for one direction.
#[derive(Default)]
pub struct Attributes {
    of_request: Vec<Attribute>,
    has_id: bool,
    has_code: bool,
}

impl Attributes {
    pub fn compile(names: &[String], direction: Direction, path: &str) -> Result<Self, Vec<Violation>> {
        let mut attributes = Self::default();
        for (index, name) in names.iter().enumerate() {
            if let Some(attribute) = OF_REQUEST.iter().find(|(known, _)| known == name) {
                attributes.of_request.push(*attribute);
            } else if name == REQUEST_ID {
                attributes.has_id = true;
            } else if name == RESPONSE_CODE && direction == Direction::Response {
                attributes.has_code = true;
            } else {
                let known = OF_REQUEST.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
                let message =
                    format!("unknown attribute; there are {known}, {REQUEST_ID} and, for responses, {RESPONSE_CODE}");
                return Err(vec![Violation { path: format!("{path}[{index}]"), message }]);
            }
        }
        Ok(attributes)
    }

    /// Their values for a request. One that the request doesn't have is left out.
    pub fn evaluate(&self, request: Option<&dyn Request>) -> AttributeValues {
        let values = self.of_request.iter().filter_map(|(name, read)| Some((*name, read(request?)?)));
        AttributeValues { values: values.collect(), has_id: self.has_id, has_code: self.has_code }
    }
}

/// The attributes of one request.
#[derive(Default)]
pub struct AttributeValues {
    values: Vec<(&'static str, Value)>,
    has_id: bool,
    has_code: bool,
}

impl AttributeValues {
    pub fn set_id(&mut self, call: &Call<'_, impl Host>) {
        if self.has_id
            && let Some(id) = call.headers().get(edits::REQUEST_ID)
        {
            self.values.push((REQUEST_ID, Value::string(String::from_utf8_lossy(id))));
        }
    }

    pub fn set_status(&mut self, status: StatusCode) {
        if self.has_code {
            self.values.push((RESPONSE_CODE, Value::Int(status.as_u16().into())));
        }
    }

    pub fn encode(self, out: &mut Encoder) {
        if !self.values.is_empty() {
            out.attributes(|out| self.values.iter().for_each(|(name, value)| out.value_member(name, value)));
        }
    }
}
