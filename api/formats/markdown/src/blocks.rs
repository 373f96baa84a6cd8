//! Reduces the parser's events to the elements that are safe to show.

use pulldown_cmark::{Alignment, Event, HeadingLevel, Options, Parser, Tag};

/// The most elements within each other. Deeper ones leave only their text.
pub const DEPTH_MAX: usize = 16;
/// The most steps of all blocks together.
pub const STEPS_MAX: usize = 20_000;
/// The parser fills up a table's short rows, so a few kilobytes could become millions of cells.
const CELLS_MAX: usize = 1 << 16;
const URL_BYTES_MAX: usize = 2048;

/// One element at the top, with all that it contains. It is flat, so that nobody needs recursion to show it.
pub type Block = Vec<Step>;

/// A part of a block.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// An element begins.
    Open(Element),
    /// A text in which no sign has a meaning.
    Text(String),
    /// The innermost element ends.
    Close,
}

/// What a text can stand in.
#[derive(Clone, Debug, PartialEq)]
pub enum Element {
    /// The element of HTML with this name, without attributes.
    Plain(&'static str),
    /// A numbered list, with its first number.
    List(u64),
    /// A cell of a table.
    Cell {
        /// Whether it is in the first row.
        is_heading: bool,
        /// `left`, `center` or `right`.
        alignment: &'static str,
    },
    /// A link to this URL.
    Link(String),
}

/// `None` if there are more than [`STEPS_MAX`] steps.
pub(crate) fn read(text: &str) -> Option<Vec<Block>> {
    let mut options = Options::ENABLE_STRIKETHROUGH | Options::ENABLE_TASKLISTS;
    options.set(Options::ENABLE_TABLES, cells_max(text) <= CELLS_MAX);
    let mut writer = Writer::default();
    for event in Parser::new_ext(text, options) {
        writer.take(event);
        if writer.steps > STEPS_MAX {
            return None;
        }
    }
    Some(writer.blocks)
}

/// No tables in the text can have more cells together.
fn cells_max(text: &str) -> usize {
    let lines = text.split(['\n', '\r']);
    let columns = lines.clone().map(|line| line.matches('|').count() + 1).max().unwrap_or_default();
    columns.saturating_mul(lines.count())
}

fn is_web(url: &str) -> bool {
    let begins = |start: &str| url.get(..start.len()).is_some_and(|own| own.eq_ignore_ascii_case(start));
    url.len() <= URL_BYTES_MAX && (begins("http://") || begins("https://"))
}

#[derive(Default)]
struct Writer {
    blocks: Vec<Block>,
    steps: usize,
    /// What ends each of the parser's open tags.
    endings: Vec<Ending>,
    /// Those of the present table's columns.
    alignments: Vec<Alignment>,
    column: usize,
    is_heading_row: bool,
}

enum Ending {
    Close,
    Text(&'static str),
}

impl Writer {
    fn take(&mut self, event: Event<'_>) {
        match event {
            Event::Start(tag) => self.start(tag),
            Event::End(_) => self.end(),
            Event::Code(code) => {
                self.open(Element::Plain("code"));
                self.text(&code);
                self.end();
            }
            Event::Rule => {
                self.open(Element::Plain("hr"));
                self.end();
            }
            Event::SoftBreak | Event::HardBreak => self.text("\n"),
            Event::TaskListMarker(is_done) => self.text(if is_done { "☑ " } else { "☐ " }),
            Event::Text(text)
            | Event::Html(text)
            | Event::InlineHtml(text)
            | Event::InlineMath(text)
            | Event::DisplayMath(text)
            | Event::FootnoteReference(text) => self.text(&text),
        }
    }

    fn start(&mut self, tag: Tag<'_>) {
        let element = match tag {
            Tag::Paragraph | Tag::HtmlBlock => Element::Plain("p"),
            // The page has its own title.
            Tag::Heading { level, .. } => Element::Plain(if level <= HeadingLevel::H2 { "h2" } else { "h3" }),
            Tag::BlockQuote(_) => Element::Plain("blockquote"),
            Tag::CodeBlock(_) => Element::Plain("pre"),
            Tag::List(first) => first.map_or(Element::Plain("ul"), Element::List),
            Tag::Item => Element::Plain("li"),
            Tag::Emphasis => Element::Plain("em"),
            Tag::Strong => Element::Plain("strong"),
            Tag::Strikethrough => Element::Plain("del"),
            Tag::Table(alignments) => {
                self.alignments = alignments;
                Element::Plain("table")
            }
            Tag::TableHead | Tag::TableRow => {
                self.is_heading_row = tag == Tag::TableHead;
                self.column = 0;
                Element::Plain("tr")
            }
            Tag::TableCell => self.next_cell(),
            Tag::Link { dest_url, .. } if is_web(&dest_url) => Element::Link(dest_url.to_string()),
            Tag::Image { .. } => {
                self.text("[Image: ");
                return self.endings.push(Ending::Text("]"));
            }
            _ => return self.endings.push(Ending::Text("")),
        };
        self.open(element);
    }

    fn next_cell(&mut self) -> Element {
        let alignment = match self.alignments.get(self.column) {
            Some(Alignment::Center) => "center",
            Some(Alignment::Right) => "right",
            Some(Alignment::Left | Alignment::None) | None => "left",
        };
        self.column += 1;
        Element::Cell { is_heading: self.is_heading_row, alignment }
    }

    fn open(&mut self, element: Element) {
        if self.endings.is_empty() {
            self.blocks.push(Block::new());
        }
        if self.endings.len() < DEPTH_MAX {
            self.push(Step::Open(element));
            self.endings.push(Ending::Close);
        } else {
            // Without the space, the last word of a list's item would join the first of the next.
            self.endings.push(Ending::Text(if element == Element::Plain("li") { " " } else { "" }));
        }
    }

    fn end(&mut self) {
        match self.endings.pop() {
            Some(Ending::Close) => self.push(Step::Close),
            Some(Ending::Text(text)) => self.text(text),
            None => {}
        }
    }

    fn text(&mut self, text: &str) {
        match self.blocks.last_mut().and_then(|block| block.last_mut()) {
            Some(Step::Text(before)) => before.push_str(text),
            _ if text.is_empty() => {}
            _ => self.push(Step::Text(text.to_owned())),
        }
    }

    fn push(&mut self, step: Step) {
        if let Some(block) = self.blocks.last_mut() {
            block.push(step);
            self.steps += 1;
        }
    }
}
