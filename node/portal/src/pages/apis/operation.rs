//! One operation: what it takes, what it returns, and how to call it.

use askama::Template;
use octelium_control::login::Documentation;
use octelium_openapi::{BodyReference, ParameterReference, ResponseReference};

use super::{Site, curl, line, path, prose, title};
use crate::page::Frame;

/// Of all responses together, which can each repeat the same large schema.
const RESPONSE_FIELDS_MAX: usize = 400;

#[derive(Template)]
#[template(path = "apis/operation.html")]
pub struct Page {
    frame: Frame,
    /// The API's title, and the path of its page.
    api: (String, String),
    service: String,
    id: String,
    method: String,
    path: String,
    description: String,
    is_deprecated: bool,
    needs_key: bool,
    curl: curl::Line,
    parameters: Vec<ParameterReference>,
    body: Option<BodyReference>,
    responses: Vec<ResponseReference>,
    /// Whether the fields of some response are left out.
    is_cut: bool,
}

impl Page {
    pub(super) fn of(site: Site, api: &Documentation<'_>, index: usize) -> Self {
        let (operation, mut reference) = (&api.document.operations()[index], api.document.reference(index));
        let mut fields = 0;
        for response in &mut reference.responses {
            fields += response.fields.len();
            if fields > RESPONSE_FIELDS_MAX {
                response.fields.clear();
            }
        }
        let mut curl = curl::Line::of(&api.url, &reference.example, !api.is_anonymous);
        curl.is_complete &= reference.is_example_valid;
        let heading = if operation.summary.trim().is_empty() { &*operation.id } else { &operation.summary };
        Self {
            api: (title(&site, api), path(&site.service)),
            frame: Frame { title: line(heading), ..site.frame },
            service: site.service,
            id: line(&operation.id),
            method: operation.method.to_string(),
            path: line(&[&*operation.prefix, &operation.path].concat()),
            description: prose(&operation.description),
            is_deprecated: api.is_deprecated(operation),
            needs_key: !api.is_anonymous,
            curl,
            parameters: reference.parameters,
            body: reference.body,
            responses: reference.responses,
            is_cut: fields > RESPONSE_FIELDS_MAX,
        }
    }
}
