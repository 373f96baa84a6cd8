//! The web pages that a response cites.

use octelium_llm::json::Json;

use super::{Kind, Response};
use crate::out::{Text, put, text};

/// Further ones are left out.
const CITATIONS_MAX: usize = 512;

#[derive(Debug)]
pub struct Citation {
    /// Escaped, as is `title`.
    pub url: Vec<u8>,
    pub title: Vec<u8>,
    /// The characters of the text that it supports; zeros unless the provider counts them.
    pub span: [u64; 2],
    /// The position of that text, once it has begun.
    pub block: Option<usize>,
}

impl Citation {
    /// The members of OpenAI's `url_citation`.
    pub fn write(&self, out: &mut Vec<u8>) {
        let [start, end] = self.span;
        put!(out, r#""url":"$","title":"$","start_index":$,"end_index":$"#, self.url, self.title, start, end);
    }
}

impl Response {
    /// Adds a citation to the open text, or else to the next one.
    pub fn cite(&mut self, url: Text<'_>, title: Text<'_>, span: [u64; 2]) {
        if !url.is_empty() && self.citations.len() < CITATIONS_MAX {
            let is_open = self.blocks.last().is_some_and(|last| last.kind == Kind::Text && !last.has_ended);
            let block = is_open.then(|| self.blocks.len() - 1);
            self.held_bytes += size_of::<Citation>() + url.len() + title.len();
            self.citations.push(Citation { url: url.into(), title: title.into(), span, block });
        }
    }

    /// The same for an object with a `url`, in the form of Chat, Responses or Messages.
    pub fn annotate(&mut self, annotation: Json<'_>) {
        let inner = Some(annotation.get("url_citation")).filter(|inner| inner.is_set()).unwrap_or(annotation);
        let [url, title, start, end] = inner.pick(["url", "title", "start_index", "end_index"]);
        self.cite(text(url), text(title), [start, end].map(|index| index.count().unwrap_or_default()));
    }

    pub fn citations_of(&self, at: usize) -> impl Iterator<Item = &Citation> {
        self.citations.iter().filter(move |citation| citation.block == Some(at))
    }
}
