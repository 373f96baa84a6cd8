//! Filters the tools of a request, wherever it offers them, and adds the operator's.

use std::{collections::HashSet, sync::Arc};

use super::{
    Error, Format, List,
    choice::Outcome,
    definition::{self, Identity},
    has_any, is_filled, member, word,
};
use crate::{
    catalog,
    edit::with,
    json::{Json, repeated, resembled, resembles},
    prompt::camel_case,
};

/// Each is compared with every filter.
const TOOLS_MAX: usize = 8192;
/// So deep, a message's parts are searched for tools.
const DEPTH_MAX: usize = 8;
/// The members that turn on a provider's own tools, with the types by which filters know them.
const SWITCHES: [(&str, &str); 6] = [
    ("mcp_servers", "mcp"),
    ("web_search_options", "web_search"),
    ("search_parameters", "web_search"),
    ("enable_search", "web_search"),
    ("plugins", "plugins"),
    ("data_sources", "data_sources"),
];

/// One plugin's changes. Each `T` is a tool's definition.
#[derive(Debug, Clone)]
pub struct Tools<T = Arc<str>> {
    /// The first that matches a tool decides. Where none does, a function stays and any other tool goes.
    pub filters: Vec<Filter<T>>,
    /// They go before the caller's.
    pub first: Vec<T>,
    /// They go after the caller's.
    pub last: Vec<T>,
    /// What becomes of the caller's choice.
    pub choice: Choice,
}

/// Decides about some tools.
#[derive(Debug, Clone)]
pub struct Filter<T = Arc<str>>(pub Pattern, pub Decision<T>);

/// In both, each `*` stands for any characters.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the resource's names")]
pub enum Pattern {
    Name(Arc<str>),
    Type(Arc<str>),
}

/// What happens to a tool.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the resource's names")]
pub enum Decision<T = Arc<str>> {
    Allow,
    Remove,
    Deny,
    Replace(T),
}

/// What becomes of the caller's choice of a tool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// It stays, unless it names a tool that is gone.
    Preserve,
    /// The model may call none.
    None,
    /// The model can't be forced to call one.
    Auto,
}

impl<T> Tools<T> {
    pub(super) fn try_map<U, E>(&self, mut make: impl FnMut(&T) -> Result<U, E>) -> Result<Tools<U>, E> {
        let mut filters = Vec::with_capacity(self.filters.len());
        for Filter(pattern, decision) in &self.filters {
            let decision = match decision {
                Decision::Allow => Decision::Allow,
                Decision::Remove => Decision::Remove,
                Decision::Deny => Decision::Deny,
                Decision::Replace(tool) => Decision::Replace(make(tool)?),
            };
            filters.push(Filter(pattern.clone(), decision));
        }
        let first = self.first.iter().map(&mut make).collect::<Result<_, _>>()?;
        let last = self.last.iter().map(&mut make).collect::<Result<_, _>>()?;
        Ok(Tools { filters, first, last, choice: self.choice })
    }
}

impl Filter {
    fn matches(&self, tool: &Identity) -> bool {
        let is_allowed = matches!(self.1, Decision::Allow);
        match &self.0 {
            // A namespace isn't caught with all other tools, or none in it could be allowed.
            Pattern::Name(pattern) | Pattern::Type(pattern) if &**pattern == "*" => tool.kind != "namespace",
            Pattern::Type(pattern) => catalog::matches(pattern, &tool.kind),
            // A made-up name must not get a provider's tool allowed.
            Pattern::Name(pattern) => {
                catalog::matches(pattern, tool.own_name()) || !is_allowed && catalog::matches(pattern, &tool.name)
            }
        }
    }
}

/// What takes the place of a value, which is no bytes for nothing; `None` if it stays.
type Edited = Result<Option<Vec<u8>>, Error>;

struct Editor<'e> {
    tools: &'e Tools,
    format: Format,
    /// The labels of the tools that the plugin adds, which displace the caller's.
    added: HashSet<String>,
    /// Those of all that the model gets.
    present: HashSet<String>,
    gone: HashSet<String>,
    removed: &'e mut Vec<String>,
    /// The filters whose replacement is in the request already.
    used: HashSet<usize>,
    /// Replacements for what isn't an item of a list of tools.
    moved: Vec<Vec<u8>>,
    judged: usize,
    /// Whether a message offers tools.
    in_messages: bool,
}

impl Tools {
    pub(super) fn apply(&self, format: Format, body: Json<'_>, removed: &mut Vec<String>) -> Edited {
        let [first, last] = [&self.first, &self.last]
            .map(|tools| tools.iter().map(|tool| definition::in_format(format, tool)).collect::<Vec<_>>());
        let mut added = HashSet::new();
        for tool in first.iter().chain(&last) {
            added.extend(definition::labels(format, tool)?);
        }
        let (gone, used, moved, judged, in_messages) = Default::default();
        let present = added.clone();
        let mut editor =
            Editor { tools: self, format, added, present, gone, removed, used, moved, judged, in_messages };
        let has_config = matches!(format, Format::Gemini | Format::Converse);
        let config = if has_config { member(body, "toolConfig")? } else { Json::default() };
        let sent = member(if format == Format::Converse { config } else { body }, "tools")?;
        let mut tools = editor.list(sent, Editor::item)?;
        let mut changes = editor.elsewhere(body)?;
        if first.len() + editor.moved.len() + last.len() > 0 {
            let own = repeated(tools.as_deref().map_or(sent, Json::new)).map(Json::raw);
            let mut all = List::default();
            let after = editor.moved.iter().chain(&last).map(Vec::as_slice);
            first.iter().map(Vec::as_slice).chain(own).chain(after).for_each(|tool| all.push(tool));
            tools = Some(all.finish());
        }
        let Editor { present, gone, in_messages, .. } = editor;
        let mut outcome = Outcome { wanted: self.choice, has_tools: !present.is_empty(), gone: &gone - &present };
        match format {
            // Converse can't offer tools and forbid them.
            Format::Converse if !outcome.has_tools || self.choice == Choice::None => {
                let mut parts = member(body, "messages")?.items().flat_map(|message| message.get("content").items());
                if config.is_set() && parts.any(|part| has_any(part, &["toolUse", "toolResult"])) {
                    return Err(Error::Unfit(
                        "a conversation with calls of tools, which Converse refuses without tools",
                    ));
                }
                changes.extend(config.is_set().then(|| ("toolConfig", Vec::new())));
            }
            Format::Converse => {
                let inner = [("tools", tools), ("toolChoice", outcome.choice(format, member(config, "toolChoice")?)?)];
                changes.extend(changed(config, inner).map(|config| ("toolConfig", config)));
            }
            Format::Gemini => {
                let inner =
                    [("functionCallingConfig", outcome.choice(format, member(config, "functionCallingConfig")?)?)];
                changes.extend(changed(config, inner).map(|config| ("toolConfig", config)));
                changes.extend(tools.map(|tools| ("tools", tools)));
            }
            Format::Interactions => {
                let config = member(body, "generation_config")?;
                let inner = [("tool_choice", outcome.choice(format, member(config, "tool_choice")?)?)];
                changes.extend(changed(config, inner).map(|config| ("generation_config", config)));
                changes.extend(tools.map(|tools| ("tools", tools)));
            }
            Format::Chat | Format::Responses | Format::Messages | Format::Cohere => {
                let functions = changes.iter().find(|(name, _)| *name == "functions");
                let has_functions = functions.map_or_else(|| has_any(body, &["functions"]), |(_, new)| !new.is_empty());
                let has_listed = tools.as_ref().map_or(is_filled(sent), |tools| !tools.is_empty());
                let has_tools = has_listed || outcome.has_tools && in_messages;
                for (name, has_tools) in [("tool_choice", has_tools), ("function_call", has_functions)] {
                    outcome.has_tools = has_tools;
                    changes.extend(outcome.choice(format, member(body, name)?)?.map(|choice| (name, choice)));
                }
                changes.extend((!has_tools && tools.is_some()).then(|| ("parallel_tool_calls", Vec::new())));
                changes.extend(tools.map(|tools| ("tools", tools)));
            }
        }
        Ok(changed(body, changes.into_iter().map(|(name, value)| (name, Some(value)))))
    }
}

/// `None` if no member changes.
fn changed<'n>(object: Json<'_>, members: impl IntoIterator<Item = (&'n str, Option<Vec<u8>>)>) -> Option<Vec<u8>> {
    let members: Vec<_> = members.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
    let members: Vec<_> = members.iter().map(|(name, value)| (*name, &value[..])).collect();
    (!members.is_empty()).then(|| with(object, &members))
}

impl Editor<'_> {
    fn judge(&mut self, tool: &Identity) -> Edited {
        self.judged += 1;
        if self.judged > TOOLS_MAX {
            return Err(Error::Unfit("so many tools"));
        }
        let (filters, label) = (&self.tools.filters, tool.label());
        let found = filters.iter().enumerate().find(|(_, filter)| filter.matches(tool));
        let stays = tool.is_function() || tool.kind == "namespace" || filters.is_empty();
        let mut replacement = Vec::new();
        match found.map(|(index, filter)| (index, &filter.1)) {
            Some((_, Decision::Deny)) => return Err(Error::Tool(label)),
            _ if !label.is_empty() && self.added.contains(&label) => {}
            Some((_, Decision::Remove)) => self.removed.push(label.clone()),
            None if !stays => self.removed.push(label.clone()),
            None | Some((_, Decision::Allow)) => {
                self.present.extend((tool.kind != "namespace").then_some(label));
                return Ok(None);
            }
            Some((index, Decision::Replace(written))) => {
                if self.used.insert(index) {
                    replacement = definition::in_format(self.format, written);
                    self.present.extend(definition::labels(self.format, &replacement)?);
                }
            }
        }
        self.gone.insert(label);
        Ok(Some(replacement))
    }

    /// Whether something stays that can't be replaced where it stands.
    fn stays(&mut self, tool: &Identity) -> Result<bool, Error> {
        let Some(replacement) = self.judge(tool)? else { return Ok(true) };
        self.moved.extend((!replacement.is_empty()).then_some(replacement));
        Ok(false)
    }

    fn list(&mut self, sent: Json<'_>, edit: fn(&mut Self, Json<'_>) -> Edited) -> Edited {
        let (mut list, mut is_changed) = (List::default(), false);
        for item in repeated(sent) {
            let edited = edit(self, item)?;
            is_changed |= edited.is_some();
            list.push(edited.as_deref().unwrap_or(item.raw()));
        }
        Ok(is_changed.then(|| list.finish()))
    }

    /// An item of `tools`.
    fn item(&mut self, item: Json<'_>) -> Edited {
        match self.format {
            Format::Gemini => return self.gemini_item(item),
            // As for Gemini, a choice isn't relied on for the provider's own tools.
            Format::Interactions if self.tools.choice == Choice::None && word(item, "type")? != "function" => {
                let tool = Identity::of(self.format, item)?;
                self.stays(&tool)?;
                self.present.remove(&tool.label());
                return Ok(Some(Vec::new()));
            }
            Format::Converse if item.members().all(|member| *member.key == *b"cachePoint") => return Ok(None),
            _ => {}
        }
        let (verdict, inner) = (self.judge(&Identity::of(self.format, item)?)?, member(item, "tools")?);
        if verdict.is_some() || !inner.is_set() {
            return Ok(verdict);
        }
        let inner = self.list(inner, |this, tool| match has_any(tool, &["tools"]) {
            true => Err(Error::Unfit("a namespace within a namespace")),
            false => this.judge(&Identity::of(this.format, tool)?),
        })?;
        Ok(inner.map(|inner| if inner.is_empty() { inner } else { with(item, &[("tools", &inner)]) }))
    }

    /// Each of its members is a tool, or a list of functions.
    fn gemini_item(&mut self, item: Json<'_>) -> Edited {
        let functions = self.list(member(item, "functionDeclarations")?, |this, function| {
            Ok((!this.stays(&Identity::new("function", &word(function, "name")?))?).then(Vec::new))
        })?;
        let mut edited = changed(item, [("functionDeclarations", functions)]);
        let others = item.members().filter(|member| !resembles(&member.key, "functionDeclarations"));
        for (index, hosted) in others.enumerate() {
            let (key, kind) = (String::from_utf8_lossy(&hosted.key), camel_case(&hosted.key));
            // Each removal copies the item, and finds only such keys.
            if index == 16 || !key.is_ascii() || key.len() > 64 {
                return Err(Error::Unfit("this item of `tools`"));
            }
            // Gemini's choice is only among functions.
            if hosted.value.is_set() && (!self.stays(&Identity::new(&kind, ""))? || self.tools.choice == Choice::None) {
                self.present.remove(&kind);
                edited = Some(with(edited.as_deref().map_or(item, Json::new), &[(&key, b"")]));
            }
        }
        let is_empty = |item: &[u8]| !Json::new(item).members().any(|member| member.value.is_set());
        Ok(edited.map(|item| if is_empty(&item) { Vec::new() } else { item }))
    }

    /// The changes of the body's other members that offer tools.
    fn elsewhere(&mut self, body: Json<'_>) -> Result<Vec<(&'static str, Vec<u8>)>, Error> {
        let mut changes: Vec<(&'static str, Vec<u8>)> = Vec::new();
        for sent in body.members().filter(|member| is_filled(member.value) && member.value.raw() != b"false") {
            let Some(index) = resembled(&sent.key, SWITCHES.map(|(name, _)| name)) else { continue };
            let (name, kind) = SWITCHES[index];
            let was_listed = self.present.contains(kind);
            // A choice reaches these only through an item of `tools`.
            let evades_choice = self.tools.choice == Choice::None && !(was_listed && kind == "mcp");
            let stays = self.stays(&Identity::new(kind, ""))? && !evades_choice;
            if !was_listed {
                self.present.remove(kind);
            }
            if !stays && changes.iter().all(|(other, _)| *other != name) {
                changes.push((name, Vec::new()));
            }
        }
        let functions = self.list(member(body, "functions")?, |this, function| {
            let verdict = this.judge(&Identity::new("function", &word(function, "name")?))?;
            Ok(verdict.map(|replacement| Json::new(&replacement).get("function").raw().into()))
        })?;
        changes.extend(functions.map(|functions| ("functions", functions)));
        let name = self.format.list();
        let messages = self.list(member(body, name)?, Self::message)?;
        changes.extend(messages.map(|messages| (name, if messages.is_empty() { b"[]".into() } else { messages })));
        Ok(changes)
    }

    /// A message may add tools.
    fn message(&mut self, message: Json<'_>) -> Edited {
        let mut others = message.members().filter(|member| !resembles(&member.key, "tools"));
        others.try_for_each(|member| self.check_part(&member.key, member.value, 0))?;
        let tools = member(message, "tools")?;
        // That one reports what a server has, which is a tool of the type `mcp`.
        if !tools.is_set() || self.format == Format::Responses && word(message, "type")? == "mcp_list_tools" {
            return Ok(None);
        }
        self.in_messages = true;
        let Some(tools) = self.list(tools, Self::item)? else { return Ok(None) };
        Ok(Some(match tools.is_empty() {
            true if word(message, "type")? == "additional_tools" => tools,
            true => with(message, &[("tools", b"[]")]),
            false => with(message, &[("tools", &tools)]),
        }))
    }

    /// Refuses a tool within a message's content that would have to change, since other parts depend on it there.
    fn check_part(&mut self, key: &[u8], value: Json<'_>, depth: usize) -> Result<(), Error> {
        let key: &[u8] = match self.format {
            Format::Interactions if resembles(key, "added_tools") => b"tools",
            Format::Interactions if key == b"removed_tools" || key == b"result" && value.is_object() => return Ok(()),
            // A search for tools has their definitions as its result.
            Format::Interactions if word(value, "type")? == "function" => b"definition",
            _ => key,
        };
        match resembled(key, ["tools", "definition", "input", "args", "arguments", "response", "json"]) {
            Some(0 | 1) => match self.list(value, Self::item)? {
                Some(_) => Err(Error::Unfit("a tool that a message's content defines; move it to `tools`")),
                None => {
                    self.in_messages = true;
                    Ok(())
                }
            },
            // Arguments and results are the caller's own JSON, whose keys mean nothing here.
            Some(_) => Ok(()),
            None if depth == DEPTH_MAX => Ok(()),
            None => {
                value.items().try_for_each(|item| self.check_part(b"", item, depth + 1))?;
                value.members().try_for_each(|member| self.check_part(&member.key, member.value, depth + 1))
            }
        }
    }
}
