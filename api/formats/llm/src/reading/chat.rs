//! Reads a response or a chunk of Chat. Most have one choice, whose text is scanned only once.

use super::{Reading, keep};
use crate::{Endpoint, json::Json};

#[derive(Default)]
struct Chunk<'a> {
    only_choice: Option<Choice<'a>>,
    /// The list, unless that is all it has.
    choices: Json<'a>,
    usage: Json<'a>,
    error: Json<'a>,
    id: Json<'a>,
    model: Json<'a>,
    tier: Json<'a>,
    groq: Json<'a>,
}

#[derive(Default)]
struct Choice<'a> {
    delta: Json<'a>,
    message: Json<'a>,
    text: Json<'a>,
    reason: Json<'a>,
    usage: Json<'a>,
}

impl<'a> Chunk<'a> {
    /// Returns the length, as [`Json::walk`] does. Of a broken object, the members before the fault are kept.
    fn read(&mut self, data: Json<'a>) -> Option<usize> {
        data.is_object().then_some(data)?.walk(|key, rest| {
            if *key == *b"choices" {
                return self.read_choices(rest);
            }

            let value = rest.alone()?;
            match &*key {
                b"usage" => self.usage = value,
                b"error" => self.error = value,
                b"id" => self.id = value,
                b"model" => self.model = value,
                b"service_tier" => self.tier = value,
                b"x_groq" => self.groq = value,
                _ => {}
            }
            Some(value.raw().len())
        })
    }

    fn read_choices(&mut self, rest: Json<'a>) -> Option<usize> {
        self.only_choice = None;
        self.choices = Json::default();
        let read_first = |_, item| {
            if self.only_choice.is_none() { self.only_choice.insert(Choice::default()).read(item) } else { None }
        };
        if rest.is_array()
            && let Some(length) = rest.walk(read_first)
        {
            return Some(length);
        }

        self.only_choice = None;
        self.choices = rest.alone()?;
        Some(self.choices.raw().len())
    }
}

impl<'a> Choice<'a> {
    fn read(&mut self, choice: Json<'a>) -> Option<usize> {
        choice.is_object().then_some(choice)?.walk(|key, rest| {
            let value = rest.alone()?;
            match &*key {
                b"delta" => self.delta = value,
                b"message" => self.message = value,
                b"text" => self.text = value,
                b"finish_reason" => self.reason = value,
                b"usage" => self.usage = value,
                _ => {}
            }
            Some(value.raw().len())
        })
    }
}

impl Reading {
    /// Returns whether it has nothing but the usage.
    pub(super) fn chat(&mut self, endpoint: Endpoint, data: Json<'_>) -> bool {
        if data.raw() == b"[DONE]" {
            self.is_complete = true;
            self.is_over = true;
            self.is_usage_final = self.usage.is_some();
            return false;
        }

        let mut chunk = Chunk::default();
        chunk.read(data);
        self.fail(chunk.error);
        keep(&mut self.id, chunk.id);
        keep(&mut self.model, chunk.model);
        keep(&mut self.tier, chunk.tier);

        let is_groq = chunk.groq.is_set();
        let mut has_choices = chunk.only_choice.is_some();
        if let Some(choice) = &chunk.only_choice {
            self.choice(choice, is_groq);
        }
        for item in chunk.choices.items() {
            let mut choice = Choice::default();
            choice.read(item);
            self.choice(&choice, is_groq);
            has_choices = true;
        }

        if is_groq {
            self.groq_usage(chunk.groq);
        }
        self.openai_usage(endpoint, chunk.usage);
        chunk.usage.is_set() && !has_choices && !chunk.error.is_set()
    }

    fn choice(&mut self, choice: &Choice<'_>, is_groq: bool) {
        for member in choice.delta.members().filter(|member| *member.key != *b"role") {
            if *member.key == *b"executed_tools" {
                self.executed_tools(member.value);
            }
            self.content(member.value);
        }
        if is_groq {
            self.executed_tools(choice.message.get("executed_tools"));
        }

        self.content(choice.text);
        self.finish(choice.reason);
        if choice.usage.is_object() && choice.reason.is_set() {
            self.choice_usage(choice.usage);
        }
    }
}
