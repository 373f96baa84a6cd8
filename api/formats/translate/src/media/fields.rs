//! Reads a form as if it were JSON, with its files beside it.

use std::borrow::Cow;

use octelium_llm::{
    form::{self, Part},
    json::{self, Json},
};

use crate::{
    losses::Losses,
    out::{Plain, end, put},
};

/// The fields whose values aren't strings.
const LITERALS: [&str; 4] = ["n", "seed", "stream", "temperature"];

pub struct Fields<'a> {
    json: Cow<'a, [u8]>,
    files: Vec<Part<'a>>,
}

impl<'a> Fields<'a> {
    pub fn read(body: &'a [u8]) -> Self {
        if !form::is_form(body) {
            return Self { json: body.into(), files: Vec::new() };
        }
        let (files, fields): (Vec<_>, Vec<_>) =
            form::parts(body).unwrap_or_default().into_iter().partition(|part| part.is_file);
        let mut out = Vec::from("{");
        for Part { name, value, .. } in fields {
            let bare = name.trim_end_matches("[]");
            // These decide the price, for which only their plain names are read.
            let name = if matches!(bare, "size" | "quality") { name } else { bare };
            if LITERALS.contains(&name) && json::check(value).is_ok() {
                put!(&mut out, r#""$":$,"#, name, value);
            } else {
                put!(&mut out, r#""$":"$","#, name, Plain(String::from_utf8_lossy(value).as_bytes()));
            }
        }
        end(&mut out, "}");
        Self { json: out.into(), files }
    }

    pub fn json(&self) -> Json<'_> {
        Json::new(&self.json)
    }

    /// The files of one field. Any other can't be translated.
    pub fn files(&self, name: &str, losses: &mut Losses) -> Vec<&'a [u8]> {
        let is_named = |file: &&Part<'_>| file.name.split('[').next() == Some(name);
        self.files.iter().filter(|file| !is_named(file)).for_each(|file| losses.essential(file.name));
        self.files.iter().filter(is_named).map(|file| file.value).collect()
    }
}
