use proptest::{prelude::*, sample::select, test_runner::RngSeed};

use super::*;

/// What a reader shows.
#[derive(Default)]
struct Screen {
    blocks: Vec<Block>,
    rest: String,
    updates: usize,
}

impl Screen {
    fn of<'a>(pieces: impl IntoIterator<Item = &'a str>) -> Self {
        let mut screen = Self::default();
        let mut document = Document::default();
        for piece in pieces {
            screen.rest.push_str(piece);
            screen.apply(document.push(piece));
        }
        screen.apply(document.flush());
        screen
    }

    fn apply(&mut self, update: Option<Update<'_>>) {
        let Some(Update { kept, blocks, rest }) = update else { return };
        self.blocks.truncate(kept);
        self.blocks.extend_from_slice(blocks);
        rest.clone_into(&mut self.rest);
        self.updates += 1;
    }

    /// Like `p(A em(word))`.
    fn outline(&self) -> String {
        let step = |step: &Step| match step {
            Step::Open(Element::Plain(name)) => format!("{name}("),
            Step::Open(Element::List(first)) => format!("ol{first}("),
            Step::Open(Element::Cell { is_heading, alignment }) => {
                format!("{}{alignment}(", if *is_heading { "#" } else { "" })
            }
            Step::Open(Element::Link(url)) => format!("{url}("),
            Step::Text(text) => text.clone(),
            Step::Close => ")".to_owned(),
        };
        self.blocks.iter().flatten().map(step).collect()
    }

    fn assert_bounds(&self) {
        assert!(self.blocks.iter().flatten().count() <= STEPS_MAX);
        for block in &self.blocks {
            let mut depth = 0;
            for (index, step) in block.iter().enumerate() {
                match step {
                    Step::Open(_) => depth += 1,
                    Step::Close => depth -= 1,
                    Step::Text(_) => {}
                }
                assert!(depth <= DEPTH_MAX && (depth == 0) == (index + 1 == block.len()), "{block:?}");
                if let Step::Open(Element::Link(url)) = step {
                    assert!(url.to_lowercase().starts_with("http"), "{url}");
                }
            }
        }
    }
}

#[test]
fn the_usual_markup_becomes_elements() {
    for (text, outline) in [
        ("# A\n### B\n*c* **d** ~~e~~ `f`\ng\n\n---", "h2(A)h3(B)p(em(c) strong(d) del(e) code(f)\ng)hr()"),
        ("3. a\n   - [x] b\n\n> c", "ol3(li(aul(li(☑ b))))blockquote(p(c))"),
        ("```sh\n*a* <b>\n```", "pre(*a* <b>\n)"),
        ("a|b\n-|-:\n1|2", "table(tr(#left(a)#right(b))tr(left(1)right(2)))"),
        ("[a][1] <HTTP://b.test>\n\n[1]: https://a.test", "p(https://a.test(a) HTTP://b.test(HTTP://b.test))"),
    ] {
        assert_eq!(Screen::of([text]).outline(), outline);
    }
}

#[test]
fn html_images_and_other_links_are_only_text() {
    for (text, outline) in [
        ("<script>a()</script>", "p(<script>a()</script>)"),
        ("a <img src=b onerror=c>", "p(a <img src=b onerror=c>)"),
        ("![a](https://a.test/b.png)", "p([Image: a])"),
        (
            "[a](javascript:b) [c](&#106;avascript:d) [e](data:f) [g](/logout) [h](//i.test) <j@k.test>",
            "p(a c e g h j@k.test)",
        ),
    ] {
        assert_eq!(Screen::of([text]).outline(), outline);
    }
}

#[test]
fn a_long_text_is_read_a_bounded_number_of_times_and_loses_nothing() {
    let screen = Screen::of(std::iter::repeat_n("ä", TEXT_BYTES_MAX));
    assert!(screen.updates < 300, "{}", screen.updates);
    assert_eq!(screen.outline(), format!("p({})", "ä".repeat(TEXT_BYTES_MAX / 2)));
    assert_eq!(screen.rest.len(), TEXT_BYTES_MAX);

    let crowded = "*a* ".repeat(STEPS_MAX / 3);
    assert_eq!(Screen::of(["# A\n", &crowded, "b"]).rest, format!("\n{crowded}b"));
}

#[test]
fn deep_and_wide_texts_stay_within_the_bounds() {
    let table = format!("{}\n{}\n{}", "a|".repeat(500), "-|".repeat(500), "b\n".repeat(500));
    assert!(Screen::of([table.as_str()]).outline().starts_with("p(a|a|"));
    for (start, end) in
        [(">", ""), ("- ", ""), ("*a **a ", " a** a*"), ("[", "]"), ("![", "](b)"), ("[a](", ""), ("<", "")]
    {
        let count = (TEXT_BYTES_MAX - 4) / (start.len() + end.len());
        let screen = Screen::of([format!("{}core{}", start.repeat(count), end.repeat(count)).as_str()]);
        screen.assert_bounds();
        assert!(screen.outline().contains("core"), "{start}");
    }
}

const PIECES: [&str; 32] = [
    "a",
    "ä",
    " ",
    "\t",
    "\n",
    "\n\n",
    "\r",
    "*",
    "**",
    "_",
    "~~",
    "`",
    "```",
    "# ",
    "> ",
    "- ",
    "1. ",
    "[ ] ",
    "|",
    "-|-",
    "---",
    "[",
    "![",
    "]",
    "](https://a.test)",
    "](javascript:a)",
    "[a]: ",
    "<b>",
    "<",
    "\\",
    "&#0;",
    "\0",
];

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_text_ends_the_same_however_it_arrives(pieces in prop::collection::vec(select(&PIECES[..]), 0..60)) {
        let whole = Screen::of([pieces.concat().as_str()]);
        let streamed = Screen::of(pieces);
        whole.assert_bounds();
        prop_assert_eq!((streamed.blocks, streamed.rest), (whole.blocks, whole.rest));
    }
}
