//! What surrounds each page, and the page for a call that has failed.

use askama::Template;
use http::StatusCode;
use tonic::Code;

use super::{
    Console,
    api::Failure,
    chart::Html,
    editor::access::AccessChanges,
    sections::{GROUPS, Group, Section},
    text::{self, Prose},
};
use crate::{Response, assets, page};

const UPDATE_SECONDS: u32 = 10;

pub struct Surroundings {
    pub domain: String,
    pub origin: String,
    pub csrf: String,
    pub person: String,
    /// The name of the visitor's User.
    pub user: String,
    /// The buttons that lead to forms.
    pub tasks: Html,
    /// What a new cluster still lacks.
    pub first_steps: Html,
    /// Whether a link has let the browser in, which then has no portal.
    pub is_borrowed: bool,
    pub sections: Vec<&'static Section>,
}

impl Surroundings {
    /// Whether the visitor may open the section at this path.
    pub fn has(&self, path: &str) -> bool {
        self.sections.iter().any(|section| section.path == path)
    }

    /// The groups in which the visitor has a section.
    fn navigation(&self, current: &str) -> Vec<Entry> {
        let entry = |group: &'static Group| {
            let open = |path: &&str| self.sections.iter().copied().find(|section| section.path == *path);
            let sections: Vec<_> = group.paths.iter().filter_map(open).collect();
            Some(Entry { group, link: sections.first()?.path, is_current: group.paths.contains(&current), sections })
        };
        GROUPS.iter().filter_map(entry).collect()
    }
}

/// A group as the visitor has it.
struct Entry {
    group: &'static Group,
    link: &'static str,
    is_current: bool,
    sections: Vec<&'static Section>,
}

#[derive(PartialEq)]
pub struct Note {
    pub tone: &'static str,
    pub text: Prose,
}

#[derive(Template)]
#[template(path = "console/frame.html")]
struct Frame<'a> {
    around: &'a Surroundings,
    navigation: Vec<Entry>,
    version: &'a str,
    /// The link to the manual's page about the section.
    manual: String,
    path: &'a str,
    title: &'a str,
    /// The section, if the page is one of its details.
    parent: Option<&'static Section>,
    /// 0 if the page doesn't update itself.
    update_seconds: u32,
    notes: Vec<Note>,
    content: Html,
    access: Option<AccessChanges>,
}

#[derive(Template)]
#[template(path = "console/failure.html")]
struct Failed<'a> {
    message: Prose,
    decision: &'a str,
}

impl Console {
    /// A page that updates itself.
    pub(super) fn page(&self, title: &str, content: &impl Template) -> Response {
        self.page_every(UPDATE_SECONDS, title, content)
    }

    /// With 0 seconds, it stays as it is.
    pub(super) fn page_every(&self, update_seconds: u32, title: &str, content: &impl Template) -> Response {
        let section = self.surroundings.sections.iter().copied().find(|section| section.path == self.section);
        let frame = Frame {
            around: &self.surroundings,
            navigation: self.surroundings.navigation(self.section),
            version: &assets::VERSION,
            manual: section.map_or_else(|| octelium_api::manual::PATH.to_owned(), Section::manual_link),
            path: self.section,
            title,
            parent: section.filter(|section| section.label != title),
            update_seconds,
            notes: std::mem::take(&mut *self.notes.lock()),
            content: Html::of(content),
            access: self.access.lock().take(),
        };
        page::html_allowing(StatusCode::OK, &self.surroundings.origin, "; connect-src 'self'", &frame)
    }

    pub(super) fn failure(&self, failure: &Failure) -> Response {
        let title = match failure.code {
            Code::PermissionDenied | Code::Unauthenticated => "You don't have access",
            Code::NotFound => "Not found",
            _ => "That didn't work",
        };
        let content = Failed { message: text::sentence(&failure.message), decision: &failure.decision };
        with_status(failure, self.page_every(0, title, &content))
    }
}

pub fn with_status(failure: &Failure, mut response: Response) -> Response {
    *response.status_mut() = match failure.code {
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::InvalidArgument => StatusCode::BAD_REQUEST,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        // The API answers OUT_OF_RANGE if another change came first.
        Code::FailedPrecondition | Code::Aborted | Code::AlreadyExists | Code::OutOfRange => StatusCode::CONFLICT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    response
}
