//! Requests for sound, images and reranking, as JSON or as a form.

use std::borrow::Cow;

use super::{Invalid, Reader};
use crate::{
    end_user, form,
    json::{Json, resembled},
};

/// The members of such a request that matter here.
pub(super) const NAMES: &[&str] =
    &["model", "stream", "n", "user", "prompt", "input", "instructions", "query", "documents", "texts"];

impl<'a> Reader<'a, '_> {
    pub(super) fn form(&mut self, body: &'a [u8]) -> Result<(), Invalid> {
        let mut seen = 0_u32;
        for part in form::parts(body)? {
            let Some(index) = resembled(part.name.trim_end_matches("[]").as_bytes(), NAMES.iter().copied()) else {
                continue;
            };
            let name = NAMES[index];
            let text = str::from_utf8(part.value)
                .ok()
                .filter(|_| name == part.name && !part.is_file && seen & 1 << index == 0);
            let text = text.ok_or(Invalid::Member(name, "must be one field of text, spelled in this way"))?;
            seen |= 1 << index;
            match name {
                "model" => self.prompt.model = text.into(),
                "stream" => self.prompt.is_stream = text == "true",
                "n" => self.member(name, Json::new(part.value))?,
                "user" => (self.prompt.has_caller_id, self.prompt.end_user) = (true, end_user::named(text)),
                _ => {
                    self.content.count(part.value);
                    self.content.texts.iter_mut().for_each(|texts| texts.push(Cow::Borrowed(text)));
                }
            }
        }
        Ok(())
    }
}
