//! Reads the headings and code blocks of a page.

use std::{env, fs, path::PathBuf};

/// Languages that would hide commands or manifests from the test, and the ones to write instead.
const MISNAMED: [(&str, &str); 5] =
    [("bash", "sh"), ("shell", "sh"), ("console", "sh"), ("zsh", "sh"), ("yml", "yaml")];

pub fn repository() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The tree with the pages, the examples and their preparations. `.ci/last-release` names another than the repository.
pub fn manual() -> PathBuf {
    env::var_os("OCTELIUM_BOOK_MANUAL").map_or_else(repository, PathBuf::from)
}

pub struct Page {
    pub name: String,
    pub text: String,
    pub parts: Vec<Part>,
}

pub enum Part {
    Heading(String),
    Block(Block),
}

pub struct Block {
    /// The number of the first line inside the fences.
    pub line: usize,
    pub language: String,
    pub text: String,
    pub runner: Runner,
    /// The `text` block that directly follows an `sh` block.
    pub expected: Option<String>,
}

#[derive(PartialEq)]
pub enum Runner {
    ThisTest,
    /// `<!-- run by PATH -->`
    Other(String),
    /// `<!-- not run: REASON -->`
    Nobody,
}

impl Page {
    /// `example-NAME.md` stands for the README of `examples/NAME`.
    pub fn read(name: &str) -> Result<Self, String> {
        let path = match name.strip_prefix("example-").and_then(|rest| rest.strip_suffix(".md")) {
            Some(example) => format!("examples/{example}/README.md"),
            None => format!("docs/src/{name}"),
        };
        let text = fs::read_to_string(manual().join(path));
        Self::parse(name, &text.map_err(|error| format!("{name}: {error}"))?)
    }

    pub fn parse(name: &str, text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut marker = None;
        let mut follows_block = false;
        let mut lines = text.lines().zip(1..);
        while let Some((line, number)) = lines.next() {
            let trimmed = line.trim_start();
            let Some(language) = trimmed.strip_prefix("```") else {
                if marker.is_some() {
                    return Err(format!("{name}:{number}: a code block must directly follow its marker"));
                }
                marker = Runner::parse(trimmed);
                follows_block &= trimmed.is_empty();
                if line.starts_with('#') {
                    parts.push(Part::Heading(line.to_owned()));
                }
                continue;
            };
            if let Some((_, right)) = MISNAMED.iter().find(|(wrong, _)| *wrong == language) {
                return Err(format!("{name}:{number}: write ```{right}, so that the block is run"));
            }
            let indent = &line[..line.len() - trimmed.len()];
            let inside = lines.by_ref().map(|(line, _)| line.strip_prefix(indent).unwrap_or(line));
            let text: String = inside.take_while(|line| *line != "```").flat_map(|line| [line, "\n"]).collect();
            match parts.last_mut() {
                Some(Part::Block(last))
                    if follows_block && language == "text" && last.language == "sh" && last.expected.is_none() =>
                {
                    last.expected = Some(text);
                }
                _ => parts.push(Part::Block(Block {
                    line: number + 1,
                    language: language.to_owned(),
                    text,
                    runner: marker.take().unwrap_or(Runner::ThisTest),
                    expected: None,
                })),
            }
            follows_block = true;
        }
        Ok(Self { name: name.to_owned(), text: text.to_owned(), parts })
    }

    pub fn blocks(&self) -> impl Iterator<Item = &Block> {
        self.parts.iter().filter_map(|part| match part {
            Part::Block(block) => Some(block),
            Part::Heading(_) => None,
        })
    }

    pub fn needs_test(&self) -> bool {
        self.blocks().any(|block| block.runner == Runner::ThisTest && matches!(&*block.language, "sh" | "yaml"))
    }
}

impl Runner {
    fn parse(line: &str) -> Option<Self> {
        let comment = line.strip_prefix("<!-- ")?.strip_suffix(" -->")?;
        match comment.strip_prefix("run by ") {
            Some(path) => Some(Self::Other(path.to_owned())),
            None => comment.starts_with("not run: ").then_some(Self::Nobody),
        }
    }
}

impl Block {
    /// The name in a first line such as `# orders.yaml`.
    pub fn file_name(&self) -> Option<&str> {
        let name = self.text.lines().next()?.strip_prefix("# ")?;
        (self.language != "sh" && name.contains('.') && !name.contains(' ')).then_some(name)
    }

    /// Whether this YAML has `key` at its top level.
    pub fn has_key(&self, key: &str) -> bool {
        self.text.lines().any(|line| line.split_once(':').is_some_and(|(name, _)| name == key))
    }
}
