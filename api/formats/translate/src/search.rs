//! The provider's own search of the web.

use octelium_llm::json::Json;

use crate::{
    losses::Losses,
    out::{end, is_filled, member, put, text},
    request::{Choice, Request},
};

#[derive(Clone, Copy)]
pub struct Search<'a> {
    /// OpenAI's `search_context_size`.
    size: Json<'a>,
    /// Anthropic's `max_uses`.
    uses_max: Option<u64>,
    /// An object with a city, a country and so on.
    location: Json<'a>,
}

impl<'a> Search<'a> {
    /// Reads Chat's `web_search_options`, or a tool. `None` if the target can't search, or the search is confined to some sites.
    pub fn of(options: Json<'a>, losses: &Losses) -> Option<Self> {
        let [size, uses, location, is_live, sites @ ..] = options.pick([
            "search_context_size",
            "max_uses",
            "user_location",
            "external_web_access",
            "filters",
            "allowed_domains",
            "blocked_domains",
        ]);
        let is_confined = is_live.raw() == b"false" || sites.into_iter().any(is_filled);
        let location = Some(location.get("approximate")).filter(|inner| inner.is_set()).unwrap_or(location);
        let is_carried = options.is_object() && losses.capabilities.searches && !is_confined;
        is_carried.then(|| Self { size, uses_max: uses.count(), location })
    }

    /// Agents offer such a tool unasked, and searches are billed. So it is carried only where LiteLLM did so before.
    pub fn of_tool(tool: Json<'a>, losses: &Losses) -> Option<Self> {
        // Rules know these names, and would miss a made-up one.
        let is_search = match tool.pick(["type", "name"]).map(text) {
            [b"web_search" | b"web_search_preview", b""] => true,
            [kind, name] => kind.starts_with(b"web_search_20") && name == b"web_search",
        };
        (is_search && losses.capabilities.follows_litellm).then(|| Self::of(tool, losses))?
    }

    pub fn write_for_messages(self, out: &mut Vec<u8>) {
        put!(out, r#"{"type":"web_search_20250305","name":"web_search","#);
        // LiteLLM's numbers.
        let of_size = match text(self.size) {
            b"low" => Some(1),
            b"medium" => Some(5),
            b"high" => Some(10),
            _ => None,
        };
        if let Some(uses) = self.uses_max.or(of_size) {
            put!(out, r#""max_uses":$,"#, uses);
        }
        self.end_tool(out);
    }

    pub fn write_for_responses(self, out: &mut Vec<u8>, losses: &mut Losses) {
        put!(out, r#"{"type":"web_search","#);
        member(out, "search_context_size", self.size);
        self.end_tool(out);
        self.drop_uses(losses);
    }

    pub fn write_for_gemini(self, out: &mut Vec<u8>, losses: &mut Losses) {
        put!(out, r#"{"googleSearch":{}},"#);
        losses.hint_if("search_context_size", self.size);
        losses.hint_if("user_location", self.location);
        self.drop_uses(losses);
    }

    fn drop_uses(self, losses: &mut Losses) {
        if self.uses_max.is_some() {
            losses.hint("max_uses");
        }
    }

    fn end_tool(self, out: &mut Vec<u8>) {
        let names = ["city", "region", "country", "timezone"];
        let values = self.location.pick(names);
        if values.into_iter().any(Json::is_set) {
            put!(out, r#""user_location":{"type":"approximate","#);
            names.into_iter().zip(values).for_each(|(name, value)| member(out, name, value));
            end(out, "}");
        }
        end(out, "},");
    }
}

impl Request<'_> {
    /// Only Claude can be forced to search, or told not to.
    pub fn settle_search(&mut self, losses: &mut Losses) {
        match &self.choice {
            _ if self.search.is_none() => {}
            Choice::None => self.search = None,
            Choice::Tool(name) if **name == *b"web_search" => {
                self.choice = Choice::Auto;
                losses.hint("tool_choice");
            }
            _ => {}
        }
    }
}
