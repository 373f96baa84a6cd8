//! The words of messages, and their bodies for Standard Webhooks and for Slack.

use octelium_api::core::{
    Event,
    event::{Severity, Type},
};
use prost_types::Timestamp;
use serde_json::{Value, json};
use uuid::Uuid;

/// How many events a summary names.
const EXAMPLES_MAX: usize = 5;
/// Slack refuses a text object with more than 3,000 characters.
const SLACK_BYTES_MAX: usize = 2_900;

/// All that a body is made of, so every attempt sends the same.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Message {
    #[prost(string, tag = "1")]
    pub id: String,
    /// Such as `budget.spent` or `budget.spent.resolved`.
    #[prost(string, tag = "2")]
    pub topic: String,
    #[prost(int64, tag = "3")]
    pub made_unix: i64,
    /// A summary has no key and no subject.
    #[prost(message, required, tag = "4")]
    pub event: Event,
    /// How many events it stands for.
    #[prost(uint64, tag = "5")]
    pub count: u64,
    #[prost(bool, tag = "6")]
    pub is_resolved: bool,
}

impl Message {
    fn new(topic: String, event: Event, count: usize, made_unix: i64) -> Self {
        let id = format!("msg_{}", Uuid::new_v4().simple());
        Self { id, topic, made_unix, event, count: count as u64, is_resolved: false }
    }

    /// About events of one type. Those without a key are only counted.
    pub fn about(events: &[&Event], is_resolved: bool, page: &str, unix: i64) -> Self {
        let event = match events {
            [event] if !event.key.is_empty() => (*event).clone(),
            _ => summary(events, is_resolved, page),
        };
        let topic = event.r#type().as_str_name().to_ascii_lowercase().replace('_', ".");
        let topic = if is_resolved { format!("{topic}.resolved") } else { topic };
        Self { is_resolved, ..Self::new(topic, event, events.len(), unix) }
    }

    pub fn test(notifier: &str, page: &str, unix: i64) -> Self {
        let title = format!("Test of the Notifier {notifier}");
        let detail = "It works. Messages about what needs attention will arrive here.".to_owned();
        let event = Event { subject: notifier.to_owned(), title, detail, url: page.to_owned(), ..Event::default() };
        Self::new("notifier.test".to_owned(), event, 0, unix)
    }

    /// Says that the receiver misses something.
    pub fn overflow(detail: String, page: &str, unix: i64) -> Self {
        let (title, severity) = ("Some events weren't reported".to_owned(), Severity::Warning.into());
        let event = Event { severity, title, detail, url: page.to_owned(), ..Event::default() };
        Self::new("notifier.overflow".to_owned(), event, 0, unix)
    }

    fn headline(&self) -> String {
        let state = match self.event.severity() {
            _ if self.is_resolved => "Resolved: ",
            Severity::Critical => "Critical: ",
            Severity::Warning => "Warning: ",
            Severity::Unset => "",
        };
        format!("{state}{}", self.event.title)
    }

    fn timestamp(&self) -> String {
        Timestamp { seconds: self.made_unix, nanos: 0 }.to_string()
    }

    /// <https://github.com/standard-webhooks/standard-webhooks/blob/main/spec/standard-webhooks.md#payload-structure>
    pub fn standard(&self) -> Value {
        let Event { key, team, subject, title, detail, url, .. } = &self.event;
        let severity = if self.event.severity == 0 { "INFO" } else { self.event.severity().as_str_name() };
        let headline = self.headline();
        let lines: Vec<_> = [headline.as_str(), detail, url].into_iter().filter(|line| !line.is_empty()).collect();
        json!({
            "type": self.topic,
            "timestamp": self.timestamp(),
            "text": lines.join("\n"),
            "data": {
                "key": key, "severity": severity, "team": team, "subject": subject,
                "title": title, "detail": detail, "url": url, "count": self.count,
            },
        })
    }

    /// What users may have written is in `plain_text` objects, which have no markup and link nothing. Slack shows the top-level
    /// `text` only in notifications.
    pub fn slack(&self) -> Value {
        let section = |text: &str| {
            let text = json!({ "type": "plain_text", "text": escaped(text), "emoji": false });
            json!({ "type": "section", "text": text })
        };
        let headline = self.headline();
        let mut blocks = vec![section(&headline)];
        blocks.extend((!self.event.detail.is_empty()).then(|| section(&self.event.detail)));
        let mut footer = format!("<!date^{}^{{date_short_pretty}} {{time}}|{}>", self.made_unix, self.timestamp());
        if !self.event.url.is_empty() {
            footer = format!("<{}|Open in Octelium> · {footer}", escaped(&self.event.url.replace('|', "%7C")));
        }
        blocks.push(json!({ "type": "context", "elements": [{ "type": "mrkdwn", "text": footer, "verbatim": true }] }));
        json!({
            "text": escaped(&headline), "mrkdwn": false, "unfurl_links": false, "unfurl_media": false, "blocks": blocks,
        })
    }
}

fn summary(events: &[&Event], is_resolved: bool, page: &str) -> Event {
    let first = events.first().copied().cloned().unwrap_or_default();
    let what = match first.r#type() {
        Type::BudgetWarning => "budgets near their limit",
        Type::BudgetSpent => "spent budgets",
        Type::PriceUnknown => "unknown prices",
        Type::ProviderFailing => "failing providers",
        Type::UpstreamFailing => "failing upstreams",
        Type::KeyExpiring => "expiring keys",
        Type::CertificateExpiring => "expiring certificates",
        Type::NodeLost => "lost nodes",
        Type::NodeUnhealthy => "problems of nodes",
        Type::ExportFailing => "failing exports",
        Type::ApprovalPending => "pending approvals",
        Type::ToolChanged => "changed tools",
        Type::SelectorUnmatched => "selectors of what is gone",
        Type::AccidentalAdministrator => "accidental administrators",
        Type::ArchiveFailing => "failures of the archive",
        Type::DependencyFailing => "failing outside services",
        Type::PricesOutdated => "outdated tables of prices",
        Type::PricesHeld => "held prices",
        Type::DataLost => "losses of data",
        Type::CapacityLow => "limits that are nearly reached",
        Type::KeyMakerLeft => "keys of people who have left",
        Type::ModelRetiring => "retiring models",
        Type::Unset => "events",
    };
    let named = events.iter().filter(|event| !event.key.is_empty()).take(EXAMPLES_MAX);
    let mut lines: Vec<_> = named.map(|event| event.title.clone()).collect();
    if (1..events.len()).contains(&lines.len()) {
        lines.push(format!("and {} more", events.len() - lines.len()));
    }
    let is_of_one_team = events.iter().all(|event| event.team == first.team && !event.key.is_empty());
    Event {
        r#type: first.r#type,
        severity: events.iter().map(|event| event.severity).max().unwrap_or_default(),
        team: if is_of_one_team { first.team } else { String::new() },
        title: format!("{} {}{what}", events.len(), if is_resolved { "of the " } else { "" }),
        detail: lines.join("\n"),
        url: page.to_owned(),
        ..Event::default()
    }
}

/// Slack's three control characters as entities: <https://api.slack.com/docs/message-formatting>.
fn escaped(text: &str) -> String {
    let mut out = String::new();
    for character in text.chars() {
        match character {
            _ if out.len() >= SLACK_BYTES_MAX => return out + "…",
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            other => out.push(other),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_stays_text_in_slack() {
        let event = Event {
            key: "k".to_owned(),
            title: "<!channel> <https://x.test|y> *a* `b` &lt;".to_owned(),
            detail: "&".repeat(1000),
            url: "https://example.com/?a=|><!here>&b".to_owned(),
            ..Event::default()
        };
        let body = Message::about(&[&event], true, "", 0).slack();
        let text = "Resolved: &lt;!channel&gt; &lt;https://x.test|y&gt; *a* `b` &amp;lt;";
        assert_eq!((&body["text"], &body["mrkdwn"]), (&json!(text), &json!(false)));
        assert_eq!(body["blocks"][0]["text"], json!({ "type": "plain_text", "text": text, "emoji": false }));
        let long = body["blocks"][1]["text"]["text"].as_str().unwrap();
        assert!(long.len() < 3000 && long.ends_with("&amp;…"), "{}", long.len());
        let footer = body["blocks"][2]["elements"][0]["text"].as_str().unwrap();
        assert!(footer.starts_with("<https://example.com/?a=%7C&gt;&lt;!here&gt;&amp;b|Open"), "{footer}");
    }
}
