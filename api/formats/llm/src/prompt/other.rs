//! A request to a route that the gateway doesn't know. Only its `model` and `stream` are understood.

use super::{Invalid, Reader, model_name, pick};
use crate::{Protocol, json::Json};

impl<'a> Reader<'a, '_> {
    pub(super) fn other(&mut self, body: Json<'a>) -> Result<(), Invalid> {
        let [model, stream, models, fallbacks] =
            pick(body.members(), &["model", "stream", "models", "fallbacks"], self.route.protocol)?;
        for (name, value) in [("stream", stream), ("models", models), ("fallbacks", fallbacks)] {
            if value.is_set() {
                self.member(name, value)?;
            }
        }

        if model.is_set() {
            let name = model.text().unwrap_or_default();
            let bare = name.strip_prefix("models/").filter(|_| self.route.protocol == Protocol::Gemini);
            self.prompt.model = model_name(bare.unwrap_or(&name))?;
        }

        // Any string may be a model's input, or an owned ID.
        if body.is_set() {
            self.content.strings(body, 0);
            self.content.has_references = true;
        }
        self.content.lacks_bound("a route that the gateway doesn't know");
        Ok(())
    }
}
