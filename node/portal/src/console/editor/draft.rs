//! The text in the editor, and the versions of resources that its author has seen.

use std::collections::BTreeMap;

use askama::Template;
use octelium_api::{
    Kind,
    manifest::{self, Document, Documents, Limits},
};

use super::{Item, off_runtime};
use crate::console::{
    Console,
    api::Failure,
    apply::{self, Problem},
    chart::Html,
    form::DOCUMENT_BYTES_MAX,
    text::{self, Prose},
};

const LIMITS: Limits = Limits { bytes_max: DOCUMENT_BYTES_MAX, documents_max: 50, depth_max: 64, nodes_max: 200_000 };

pub struct Draft {
    pub text: String,
    /// By kind and name. Every other resource of the text must be new.
    seen: BTreeMap<(Kind, String), String>,
}

#[derive(Template)]
#[template(
    ext = "html",
    source = r#"{{ hidden }}{% for one in seen %}<input type="hidden" name="seen" value="{{ one }}">{% endfor %}"#
)]
struct Fields {
    hidden: Html,
    seen: Vec<String>,
}

pub struct Mistake {
    /// From 1; 0 for the text as a whole.
    pub line: u32,
    pub path: String,
    pub message: Prose,
}

impl Draft {
    pub fn new(text: String) -> Self {
        Self { text, seen: BTreeMap::new() }
    }

    pub fn sent(console: &Console) -> Self {
        let seen = console.fields("seen").filter_map(|field| {
            let (kind, rest) = field.split_once(' ')?;
            let (name, version) = rest.split_once(' ')?;
            Some(((kind.parse::<Kind>().ok()?, name.to_owned()), version.to_owned()))
        });
        Self { text: console.fields("manifest").next().unwrap_or_default().to_owned(), seen: seen.collect() }
    }

    /// The hidden fields of its form, apart from the text.
    pub fn fields(&self, console: &Console) -> Html {
        let seen = self.seen.iter().map(|((kind, name), version)| format!("{kind} {name} {version}"));
        Html::of(&Fields { hidden: console.hidden_fields(), seen: seen.collect() })
    }

    pub fn note_seen(&mut self, kind: Kind, name: &str, version: String) {
        self.seen.insert((kind, name.to_owned()), version);
    }

    pub fn item(&self, kind: Kind, name: String, document: Option<Document>) -> Item {
        let version = self.seen.get(&(kind, name.clone())).map_or(apply::ABSENT, String::as_str).to_owned();
        Item { kind, name, version, document }
    }

    /// The resources of the text, or its mistakes.
    pub async fn items(&self) -> Result<Result<Vec<Item>, Vec<Mistake>>, Failure> {
        let text = self.text.clone();
        let item = |document: Document| {
            let kind = document.object.kind();
            self.item(kind, apply::stored_name(kind, document.object.name()), Some(document))
        };
        Ok(off_runtime(move || parse(&text)).await?.map(|documents| documents.into_iter().map(item).collect()))
    }
}

fn parse(text: &str) -> Result<Vec<Document>, Vec<Mistake>> {
    let Documents { resources, tests } = manifest::parse_all("line", text, &LIMITS).map_err(|errors| {
        errors.iter().map(|error| Mistake::new(error.at.line, &error.path, &error.message)).collect::<Vec<_>>()
    })?;
    let not_written = resources.iter().filter(|document| !Kind::WRITTEN.contains(&document.object.kind()));
    let mut mistakes: Vec<_> = not_written
        .map(|document| Mistake::new(document.locate("kind").line, "kind", "this kind can't be edited here"))
        .collect();
    let is_no_resource = "a PolicyTest isn't stored; run it with `octeliumctl test`";
    mistakes.extend(tests.iter().map(|test| Mistake::new(test.at.line, "", is_no_resource)));
    if resources.is_empty() && mistakes.is_empty() {
        mistakes.push(Mistake::new(0, "", "the text has no manifest; one begins with `kind:`"));
    }
    if mistakes.is_empty() { Ok(resources) } else { Err(mistakes) }
}

impl Mistake {
    fn new(line: u32, path: &str, message: &str) -> Self {
        Self { line, path: text::cut(path, 200), message: text::sentence(message) }
    }

    /// What the API has refused, at its line.
    pub fn of(problem: &Problem, items: &[Item]) -> Self {
        let Problem { index, path, message } = problem;
        match index.and_then(|index| items.get(index)?.document.as_ref()) {
            Some(document) => Self::new(document.locate_violation(path, message).line, path, message),
            None => Self::new(0, "", message),
        }
    }
}
