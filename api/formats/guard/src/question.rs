//! The texts that a moderation service is to judge.

use std::{collections::HashMap, sync::Arc};

use octelium_llm::json;

use crate::{
    Error, Scopes, Shape,
    service::Format,
    texts::{self, Form, Text},
};

const TEXTS_MAX: usize = 1 << 16;

/// Texts for a moderation service, each of them once.
#[derive(Debug)]
pub struct Question {
    pub(crate) texts: Vec<Entry>,
    places: HashMap<Arc<str>, usize>,
    skips_names: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub text: Arc<str>,
    /// Where it first stands in its body.
    pub offset: usize,
    /// Whether a tool has written it, for a format that judges those differently.
    pub is_document: bool,
}

impl Question {
    pub(crate) fn new(format: &Format) -> Self {
        Self { texts: Vec::new(), places: HashMap::new(), skips_names: format.redacts() }
    }

    /// A service that redacts would take the tool `Bash` for a person, and nobody could call its placeholder.
    pub(crate) fn skips(&self, text: &Text<'_>) -> bool {
        let is_identifier = || text.written.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
        self.skips_names && text.key == "name" && text.written.len() <= 64 && is_identifier()
    }

    /// The texts of a body.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn of(body: &[u8], shape: Shape, format: &Format) -> Result<Self, Error> {
        let mut question = Self::new(format);
        let mut read = |shape, is_document| {
            // A text may be both a prompt and a document. The format that has documents replaces nothing, so it needs no places.
            question.places.clear();
            texts::each(body, shape, &mut |text| match question.skips(&text) {
                true => Ok(()),
                false => question.insert(&text.decoded(), text.range.start, is_document),
            })
        };
        match (format, shape) {
            (Format::PromptShields, Shape::Request(scopes)) => {
                read(Shape::Request(scopes.within(Scopes::CONTENT | Scopes::INSTRUCTIONS)), false)?;
                read(Shape::Request(scopes.within(Scopes::TOOL_RESULTS | Scopes::TOOL_DEFINITIONS)), true)?;
            }
            (Format::PromptShields, Shape::McpServer) => read(shape, true)?,
            _ => read(shape, false)?,
        }
        Ok(question)
    }

    /// Adds a text of a stream.
    pub(crate) fn add(&mut self, text: &str) -> Result<(), Error> {
        self.insert(text, 0, false)
    }

    fn insert(&mut self, text: &str, offset: usize, is_document: bool) -> Result<(), Error> {
        if !text.trim().is_empty() && !self.places.contains_key(text) {
            let text = Arc::<str>::from(text);
            self.places.insert(text.clone(), self.texts.len());
            self.texts.push(Entry { text, offset, is_document });
        }
        if self.texts.len() > TEXTS_MAX { Err(Error::Unreadable("it has more than 65536 texts")) } else { Ok(()) }
    }

    /// The size of its texts.
    pub fn bytes(&self) -> usize {
        self.texts.iter().map(|entry| entry.text.len()).sum()
    }

    /// Each text, and whether it is a document.
    pub fn texts(&self) -> impl Iterator<Item = (&str, bool)> {
        self.texts.iter().map(|entry| (&*entry.text, entry.is_document))
    }

    /// The body that it was made of, with the texts of a [`Verdict`](crate::Verdict); `None` if they are the same.
    ///
    /// # Errors
    /// If one that stands for JSON is none.
    pub fn replace(&self, body: &[u8], shape: Shape, new: &[String]) -> Result<Option<Vec<u8>>, Error> {
        texts::rewrite(body, shape, &mut |text| match self.skips(text) {
            true => Ok(None),
            false => self.replacement(&text.decoded(), text.form, new),
        })
    }

    pub(crate) fn replacement(&self, old: &str, form: Form, new: &[String]) -> Result<Option<String>, Error> {
        let Some(new) = self.places.get(old).and_then(|place| new.get(*place)).filter(|new| *new != old) else {
            return Ok(None);
        };
        let is_json = |text: &str| json::check(text.as_bytes()).is_ok();
        match matches!(form, Form::Json | Form::Arguments) && !(is_json(old) && is_json(new)) {
            true => Err(Error::Unreadable("the moderation service has replaced JSON by something else")),
            false => Ok(Some(new.clone())),
        }
    }
}
