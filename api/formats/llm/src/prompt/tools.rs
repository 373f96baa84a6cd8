//! The tools of a request: their names for policies, and whether the provider runs them.

use super::{Invalid, Reader};
use crate::{
    Protocol, catalog,
    json::{Json, Member, repeated, resembles},
    price::{self, Search, Unknown},
};

const TOOLS_MAX: usize = 4096;
const TOOL_NAME_BYTES_MAX: usize = 256;
/// The providers' own tools that the caller runs, by the beginnings of their types.
const CLIENT_TOOLS: [&str; 6] = ["bash_", "text_editor_", "computer_", "memory_", "local_shell", "apply_patch"];

impl<'a> Reader<'a, '_> {
    pub(super) fn tool(&mut self, tool: Json<'a>) -> Result<(), Invalid> {
        self.hidden = self.hidden.max(1024);
        self.content.count(tool.raw());
        if self.route.protocol == Protocol::Gemini {
            return tool.members().filter(|member| member.value.is_set()).try_for_each(
                |Member { key, value, .. }| match resembles(&key, "functionDeclarations") {
                    true => repeated(value).try_for_each(|function| self.function(function.get("name"), function)),
                    false => self.tool_models("", value).and_then(|()| self.hosted_tool(&camel_case(&key))),
                },
            );
        }
        // A namespace has functions in it, and no further namespaces.
        self.typed_tool(tool)?.items().try_for_each(|inner| self.typed_tool(inner).map(drop))
    }

    /// Returns the tools within it.
    fn typed_tool(&mut self, tool: Json<'a>) -> Result<Json<'a>, Invalid> {
        let [kind, name, function, custom, spec, system, inner] =
            tool.pick(["type", "name", "function", "custom", "toolSpec", "systemTool", "tools"]);
        let names = [name, function.get("name"), custom.get("name"), spec.get("name"), system.get("name")];
        let kind_text = kind.text().unwrap_or_default();
        if kind_text.starts_with("advisor_") {
            // Claude Code knows the words "the advisor tool is not available", and then goes on without it.
            return Err(Invalid::Member(
                "tools",
                "can't have an advisor: the advisor tool is not available through this gateway, whose policies and prices know \
                 one model for a request. Leave it out",
            ));
        }
        let is_defined = matches!(&*kind_text, "" | "function" | "custom" | "namespace");
        if CLIENT_TOOLS.iter().any(|start| kind_text.starts_with(start)) {
            self.hidden += 1024;
        } else if system.is_set() || !is_defined {
            self.classify_tool(&if is_defined { system.get("name") } else { kind }.text().unwrap_or_default());
            self.content.lacks_bound("a tool that the provider runs");
        }
        if system.is_set() || !is_defined {
            self.tool_models(&kind_text, tool)?;
        }
        // Anthropic's types are a name and a date.
        let undated = kind_text.trim_end_matches(|sign: char| sign.is_ascii_digit() || sign == '_');
        match undated {
            "web_search" => self.prompt.options.search = Search::Tool,
            "web_search_preview" => {
                self.prompt.options.search = Search::of_size(tool.get("search_context_size")).unwrap_or(Search::Medium);
            }
            _ => {}
        }
        // A made-up name must not hide what it is.
        if !is_defined && name.text().is_none_or(|name| name != undated && name != kind_text) {
            self.function(kind, tool)?;
        }
        names.into_iter().filter(|name| name.is_set()).try_for_each(|name| self.function(name, tool))?;
        Ok(inner)
    }

    pub(super) fn function(&mut self, name: Json<'_>, definition: Json<'_>) -> Result<(), Invalid> {
        self.prompt.tool_bytes_max = self.prompt.tool_bytes_max.max(definition.raw().len());
        self.tool_name(&name.text().unwrap_or_default())
    }

    pub(super) fn hosted_tool(&mut self, name: &str) -> Result<(), Invalid> {
        self.content.lacks_bound("a tool that the provider runs");
        self.classify_tool(name);
        self.tool_name(name)
    }

    fn classify_tool(&mut self, kind: &str) {
        let undated = kind.trim_end_matches(|sign: char| sign.is_ascii_digit() || sign == '_');
        if !catalog::classified().tools.contains(undated) {
            self.prompt.options.has_unknown_tool = true;
            Unknown::Tool(price::cut(kind)).add_to(&mut self.prompt.unknown_tools);
        }
    }

    fn tool_name(&mut self, name: &str) -> Result<(), Invalid> {
        if self.prompt.tools.len() == TOOLS_MAX || name.len() > TOOL_NAME_BYTES_MAX {
            return Err(Invalid::Member("tools", "may have at most 4096 tools, with names of at most 256 bytes"));
        }
        self.prompt.tools.push(name.into());
        Ok(())
    }
}

/// The name that `generateContent` has for a type of tool in Interactions, so that one rule holds for both.
pub(crate) fn interaction_tool_name(kind: &str) -> String {
    if kind == "mcp_server" { "mcpServers".to_owned() } else { camel_case(kind.as_bytes()) }
}

/// Gemini takes `google_search` for `googleSearch`, and policies see one name for both.
pub(crate) fn camel_case(key: &[u8]) -> String {
    let mut is_upper = false;
    let letter = |sign: char| {
        let follows_underscore = std::mem::replace(&mut is_upper, sign == '_');
        (sign != '_').then(|| if follows_underscore { sign.to_ascii_uppercase() } else { sign })
    };
    String::from_utf8_lossy(key).chars().filter_map(letter).collect()
}
