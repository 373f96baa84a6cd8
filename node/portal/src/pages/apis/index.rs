//! The operations that a person could call: by tag, searched, and in pages.

use std::collections::BTreeMap;

use askama::Template;
use octelium_control::login::Documentation;
use octelium_openapi::Operation;
use url::form_urlencoded::{Serializer, byte_serialize};

use super::{LINE_CHARS_MAX, Site, line, path, prose, title};
use crate::{page::Frame, visit::Visit, words};

const PAGE_ROWS: usize = 50;
const TAGS_MAX: usize = 200;
const SEARCHED_WORDS_MAX: usize = 8;

#[derive(Default)]
pub struct Query {
    text: String,
    /// Empty for all.
    tag: String,
    /// From 1.
    page: usize,
}

impl Query {
    pub fn of(visit: &Visit) -> Self {
        let text = |name| visit.parameter(name).unwrap_or_default().chars().take(LINE_CHARS_MAX).collect::<String>();
        Self { text: text("q"), tag: text("tag"), page: text("page").parse().unwrap_or(1) }
    }

    fn at(&self, page: usize) -> String {
        let pairs = [("q", &*self.text), ("tag", &self.tag), ("page", &page.to_string())];
        let given = pairs.iter().filter(|(_, value)| !value.is_empty());
        Serializer::new(String::new()).extend_pairs(given).finish()
    }

    /// An operation is listed under its first tag, unless another was asked for.
    fn group<'o>(&self, operation: &'o Operation) -> Option<&'o str> {
        let mut tags = operation.tags.iter().map(|tag| &**tag);
        if self.tag.is_empty() { Some(tags.next().unwrap_or_default()) } else { tags.find(|tag| *tag == self.tag) }
    }

    /// Those that have all its words, each with its group. The ones without a tag come last.
    fn search<'o>(&self, all: &[&'o Operation]) -> Vec<(&'o str, &'o Operation)> {
        let words: Vec<_> = self.text.split_whitespace().take(SEARCHED_WORDS_MAX).map(str::to_lowercase).collect();
        let has_words = |it: &Operation| {
            let text = [it.method.as_str(), &it.path, &it.id, &it.summary, &it.tags.join(" ")].join(" ").to_lowercase();
            words.iter().all(|word| text.contains(word))
        };
        let found = all.iter().filter(|it| words.is_empty() || has_words(it));
        let mut found: Vec<_> = found.filter_map(|it| Some((self.group(it)?, *it))).collect();
        found.sort_by_cached_key(|(group, _)| (group.is_empty(), group.to_lowercase(), *group));
        found
    }
}

#[derive(Template)]
#[template(path = "apis/index.html")]
pub struct Index {
    frame: Frame,
    /// This page's own.
    path: String,
    /// `None` if the person may call nothing.
    about: Option<About>,
    query: Query,
    tags: Vec<Tag>,
    groups: Vec<Group>,
    /// Like `51 to 100 of 1,234 operations`.
    range: String,
    /// The queries of the neighbouring pages.
    previous: Option<String>,
    next: Option<String>,
}

struct About {
    version: String,
    description: String,
    url: String,
}

struct Tag {
    value: String,
    label: String,
    count: usize,
}

struct Group {
    name: String,
    rows: Vec<Row>,
}

struct Row {
    /// Escaped for a query.
    id: String,
    method: String,
    path: String,
    summary: String,
    is_deprecated: bool,
}

fn row(api: &Documentation<'_>, operation: &Operation) -> Row {
    Row {
        id: byte_serialize(operation.id.as_bytes()).collect(),
        method: operation.method.to_string(),
        path: line(&[&*operation.prefix, &operation.path].concat()),
        summary: line(&operation.summary),
        is_deprecated: api.is_deprecated(operation),
    }
}

fn tags(operations: &[&Operation]) -> Vec<Tag> {
    let mut counts = BTreeMap::<_, usize>::new();
    for tag in operations.iter().flat_map(|it| &it.tags).filter(|tag| (1..=LINE_CHARS_MAX).contains(&tag.len())) {
        *counts.entry((tag.to_lowercase(), tag)).or_default() += 1;
    }
    let counted = counts.into_iter().take(TAGS_MAX);
    counted.map(|((_, tag), count)| Tag { value: tag.to_string(), label: line(tag), count }).collect()
}

impl Index {
    pub(super) fn of(site: Site, api: &Documentation<'_>, query: Query) -> Self {
        let allowed: Vec<_> = api.document.operations().iter().filter(|operation| api.allows(operation)).collect();
        let about = (!allowed.is_empty()).then(|| About {
            version: line(api.document.version()),
            description: prose(api.document.description()),
            url: line(&api.url),
        });
        let found = query.search(&allowed);
        let pages = found.len().div_ceil(PAGE_ROWS).max(1);
        let page = query.page.clamp(1, pages);
        let (start, end) = ((page - 1) * PAGE_ROWS, found.len().min(page * PAGE_ROWS));
        let group = |same: &[(&str, &Operation)]| Group {
            name: match same[0].0 {
                "" if found[0].0.is_empty() => "Operations".to_owned(),
                "" => "Other operations".to_owned(),
                tag => line(tag),
            },
            rows: same.iter().map(|(_, operation)| row(api, operation)).collect(),
        };
        let [first, last, count] = [start + 1, end, found.len()].map(|number| words::number(number as u64));
        Self {
            path: path(&site.service),
            frame: Frame {
                title: if about.is_some() { title(&site, api) } else { site.service.clone() },
                ..site.frame
            },
            about,
            tags: tags(&allowed),
            groups: found[start..end].chunk_by(|one, other| one.0 == other.0).map(group).collect(),
            range: if pages > 1 { format!("{first} to {last} of {count} operations") } else { String::new() },
            previous: (page > 1).then(|| query.at(page - 1)),
            next: (page < pages).then(|| query.at(page + 1)),
            query,
        }
    }
}
