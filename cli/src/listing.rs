//! The output formats of `get` and `describe`, and how they print what isn't a resource.

use clap_complete::{ArgValueCandidates, CompletionCandidate};
use octelium_api::suggest::did_you_mean;
use serde_json::Value;

use crate::{
    exit::{self, Exit},
    jsonpath::Template,
    output::{self, Format, plain},
    table,
};

/// The value of `-o`.
#[derive(Debug, Clone)]
pub enum Out {
    /// One document.
    Document(Format),
    /// Names, one on a line.
    Name,
    /// A table with more columns.
    Wide,
    /// What an expression finds in the JSON document.
    Path(Template),
}

const FORMS: [&str; 5] = ["name", "wide", "json", "yaml", "jsonpath=EXPRESSION"];

/// Parses the value of `-o`.
///
/// # Errors
/// If there is no such format or the expression is invalid.
pub fn parse(text: &str) -> Result<Out, String> {
    if let Some(expression) = text.strip_prefix("jsonpath=") {
        return Template::parse(expression).map(Out::Path);
    }
    match text {
        "json" => Ok(Out::Document(Format::Json)),
        "yaml" | "yml" => Ok(Out::Document(Format::Yaml)),
        "name" => Ok(Out::Name),
        "wide" => Ok(Out::Wide),
        "jsonpath" => Err("expected jsonpath=EXPRESSION, for example jsonpath={.items[*].metadata.name}".to_owned()),
        other => {
            Err(format!("expected one of {}{}", FORMS.join(", "), did_you_mean(other, FORMS[..4].iter().copied())))
        }
    }
}

/// The formats, for shell completion.
pub fn candidates() -> Vec<CompletionCandidate> {
    ["name", "wide", "json", "yaml", "jsonpath="].into_iter().map(CompletionCandidate::new).collect()
}

/// The command that prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    /// A table.
    Get,
    /// A paragraph for each row.
    Describe,
}

/// One item of a list.
pub struct Row {
    /// What `-o name` prints.
    pub name: String,
    /// One for each column.
    pub cells: Vec<String>,
    /// What `describe` prints below the cells.
    pub details: String,
}

impl Row {
    /// A row without details.
    pub fn new(name: &str, cells: Vec<String>) -> Self {
        Self { name: name.to_owned(), cells, details: String::new() }
    }

    /// Adds `value` to the details, as YAML below a label.
    ///
    /// # Errors
    /// If it can't be serialised.
    pub fn with(mut self, label: &str, value: &Value) -> anyhow::Result<Self> {
        self.details.extend([label, ":\n"]);
        self.details.extend(output::document(value, Format::Yaml)?.lines().flat_map(|line| ["  ", line, "\n"]));
        Ok(self)
    }

    fn paragraph(&self, columns: &[&str]) -> String {
        fields(columns.iter().copied().zip(self.cells.iter().cloned()).collect()) + &plain(&self.details)
    }
}

/// A line for each label that has a value.
pub fn fields(mut fields: Vec<(&str, String)>) -> String {
    fields.retain(|(_, value)| !value.is_empty());
    let width = fields.iter().map(|(label, _)| label.len() + 2).max().unwrap_or_default();
    let line = |(label, value): (&str, String)| {
        format!("{:width$} {}\n", format!("{label}:"), plain(&value.replace('\n', " ")))
    };
    fields.into_iter().map(line).collect()
}

/// Keeps the items with one of the `wanted` names, or all if there is none.
///
/// # Errors
/// If no item has one of the names.
pub fn select<T>(noun: &str, items: &mut Vec<T>, wanted: &[String], name: fn(&T) -> &str) -> Result<(), exit::Error> {
    if let Some(missing) = wanted.iter().find(|wanted| items.iter().all(|item| name(item) != *wanted)) {
        let hint = did_you_mean(missing, items.iter().map(name));
        return Err(exit::Error::new(Exit::NotFound, format!("there is no {noun} `{missing}`{hint}")));
    }
    items.retain(|item| wanted.is_empty() || wanted.iter().any(|wanted| wanted == name(item)));
    Ok(())
}

/// A list, for people and for programs.
pub struct Listing<'a> {
    /// The header.
    pub columns: &'a [&'a str],
    /// The items.
    pub rows: Vec<Row>,
    /// What JSON, YAML and `jsonpath` are made from.
    pub document: Value,
    /// Printed in place of a table without rows.
    pub empty: &'a str,
}

/// How to print a list.
#[derive(Debug, clap::Args)]
pub struct View {
    /// Output format: name, wide, json, yaml or jsonpath=EXPRESSION
    #[arg(short, long, visible_alias = "output", value_name = "FORMAT", value_parser = parse)]
    #[arg(add = ArgValueCandidates::new(candidates))]
    pub out: Option<Out>,
    /// Omit the header of a table
    #[arg(long)]
    pub no_headers: bool,
}

impl View {
    /// Whether the output may have sentences besides the rows.
    pub fn is_for_person(&self) -> bool {
        matches!(self.out, None | Some(Out::Wide)) && !self.no_headers
    }

    /// Whether the output is made from the document.
    pub fn is_document(&self) -> bool {
        matches!(self.out, Some(Out::Document(_) | Out::Path(_)))
    }

    /// The list in this format.
    ///
    /// # Errors
    /// If it can't be serialised.
    pub fn text(&self, verb: Verb, listing: Listing<'_>) -> anyhow::Result<String> {
        Ok(match &self.out {
            Some(Out::Document(format)) => output::document(&listing.document, *format)?,
            Some(Out::Path(template)) => output::any(&template.render(&listing.document)).into_owned(),
            _ if listing.rows.is_empty() && self.is_for_person() => listing.empty.to_owned(),
            _ => self.rows(verb, listing.columns, listing.rows),
        })
    }

    /// The rows as names, paragraphs or a table.
    pub fn rows(&self, verb: Verb, columns: &[&str], rows: Vec<Row>) -> String {
        if matches!(self.out, Some(Out::Name)) {
            return rows.into_iter().map(|row| output::line(&[row.name])).collect();
        }
        if verb == Verb::Describe {
            return rows.iter().map(|row| row.paragraph(columns)).collect::<Vec<_>>().join("\n");
        }
        let cells: Vec<_> = rows.into_iter().map(|row| row.cells).collect();
        if self.no_headers { table::Layout::default().lines(&cells).concat() } else { table::text(columns, cells) }
    }

    /// Prints the list.
    ///
    /// # Errors
    /// If it can't be serialised or written.
    pub fn print(&self, verb: Verb, listing: Listing<'_>) -> anyhow::Result<()> {
        Ok(output::result(&self.text(verb, listing)?)?)
    }
}
