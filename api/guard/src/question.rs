//! What a moderation service is asked, and what it answers.

use std::collections::HashMap;

use octelium_llm::json::{self, Json};

use crate::{
    Error, Shape,
    texts::{self, Form},
};

const TEXTS_MAX: usize = 1 << 16;

/// Texts for a moderation service, each of them once.
#[derive(Debug, Default)]
pub struct Question {
    places: HashMap<String, usize>,
}

/// What a service has decided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The texts go on.
    Allow,
    /// They don't.
    Deny,
    /// These take their places.
    Replace(Vec<String>),
}

impl Question {
    /// The texts of a body.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn of(body: &[u8], shape: Shape) -> Result<Self, Error> {
        let mut question = Self::default();
        texts::each(body, shape, &mut |text| question.add(&text.decoded()))?;
        Ok(question)
    }

    pub(crate) fn add(&mut self, text: &str) -> Result<(), Error> {
        if !text.trim().is_empty() && !self.places.contains_key(text) {
            self.places.insert(text.to_owned(), self.places.len());
        }
        if self.places.len() > TEXTS_MAX { Err(Error::Unreadable("it has more than 65536 texts")) } else { Ok(()) }
    }

    /// Whether there is nothing to ask.
    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// The body of the request: `members`, and the texts as the member `name`.
    pub fn request(&self, name: &str, members: &[(&str, String)]) -> Vec<u8> {
        let mut texts = vec![""; self.places.len()];
        self.places.iter().for_each(|(text, place)| texts[*place] = text);
        let members: String =
            members.iter().map(|(key, value)| format!(r#""{key}":{},"#, json::string(value))).collect();
        let mut body = format!(r#"{{{members}"{name}":"#).into_bytes();
        serde_json::to_writer(&mut body, &texts).expect("texts are JSON, and a Vec takes all");
        body.push(b'}');
        body
    }

    /// Reads a response of OpenAI's `/v1/moderations`; `None` if it is none.
    pub fn moderation(&self, response: &[u8]) -> Option<Verdict> {
        json::check(response).ok()?;
        let flags: Vec<_> =
            Json::new(response).get("results").items().map(|result| result.get("flagged").raw()).collect();
        // A model may judge all inputs as one.
        let is_complete = [1, self.places.len()].contains(&flags.len()) && flags.iter().all(|flag| flag == b"false");
        if flags.contains(&&b"true"[..]) { Some(Verdict::Deny) } else { is_complete.then_some(Verdict::Allow) }
    }

    /// Reads a webhook's response; `None` if it is none.
    pub fn webhook(&self, response: &[u8]) -> Option<Verdict> {
        json::check(response).ok()?;
        let [action, texts] = Json::new(response).pick(["action", "texts"]);
        match &*action.text()? {
            "ALLOW" => Some(Verdict::Allow),
            "DENY" => Some(Verdict::Deny),
            "REPLACE" => {
                let texts = texts.items().take(TEXTS_MAX + 1).map(|text| text.text().map(String::from));
                let texts = texts.collect::<Option<Vec<_>>>().filter(|texts| texts.len() == self.places.len());
                // The service has found something, so `onError` must not let it pass.
                Some(texts.map_or(Verdict::Deny, Verdict::Replace))
            }
            _ => None,
        }
    }

    /// The body that it was made of, with the texts of [`Verdict::Replace`]; `None` if they are the same.
    ///
    /// # Errors
    /// If one that stands for JSON is none.
    pub fn replace(&self, body: &[u8], shape: Shape, new: &[String]) -> Result<Option<Vec<u8>>, Error> {
        texts::rewrite(body, shape, &mut |text| self.replacement(&text.decoded(), text.form, new))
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
