//! The figures above a report of usage.

use askama::Template;
use octelium_api::{caching::Caching, control::Usage};

use crate::{
    chart::{self, Html},
    console::Console,
    words,
};

/// The four figures above a report.
#[derive(Template)]
#[template(
    ext = "html",
    source = r#"<dl class="stats">{% for (name, value, note) in all %}<div><dt>{{ name }}</dt><dd>{{ value }}<small>{{ note }}</small></dd></div>{% endfor %}</dl>"#
)]
struct Figures {
    all: [(&'static str, String, String); 4],
}

/// `beside` is another amount with its words, like `today`. It warns of requests without a price.
pub fn figures(console: &Console, total: &Usage, beside: (u64, &str)) -> Html {
    if total.unpriced_requests > 0 {
        let count = chart::count(total.unpriced_requests);
        console.warn(format!("Spending is incomplete, because {count} of the requests had no price."));
    }
    let money = words::Dollars::fitting([total.micro_dollars, beside.0, total.estimated_micro_dollars]);
    let mut note = format!("{} {}", money.text(beside.0), beside.1);
    if total.estimated_micro_dollars > 0 {
        note = format!("{} of it estimated, {note}", money.text(total.estimated_micro_dollars));
    }
    let each = |amount: u64| amount / total.requests.max(1);
    let caching = Caching::from(total);
    let cached = if caching.is_used() { caching.words(words::dollars) } else { "0% cached".to_owned() };
    let output = chart::count(each(total.output_tokens));
    Html::of(&Figures {
        all: [
            ("Spent", money.text(total.micro_dollars), note),
            ("Requests", chart::count(total.requests), format!("{} each", words::dollars(each(total.micro_dollars)))),
            ("Input tokens", chart::count(total.input_tokens), cached),
            ("Output tokens", chart::count(total.output_tokens), format!("{output} per request")),
        ],
    })
}
