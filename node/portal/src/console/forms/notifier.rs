//! Adds a Notifier, whose URL is kept in a Secret.

use octelium_api::Kind;
use octelium_nouns::{Draft, NOTIFIER};
use url::Url;

use super::{
    checks,
    done::Done,
    field::{Control, Field},
    guided::Guided,
    page::{Form, Step},
    place::Place,
    secret::Purpose,
};
use crate::console::{Console, Outcome};

pub(crate) async fn answer(console: &Console) -> Outcome {
    let place = Place::of(console, Kind::Notifier, "").await?;
    let lead = "A Notifier sends a message when something needs you, such as a budget near its limit or a failing provider, and another when it is over.";
    let mut form = Form::new(console, "Add a Notifier", "Add the Notifier", lead).at(&place);
    let name = place.name(&form.add(place.name_field("Name", "alerts")));

    let mut guided = Guided::new(&NOTIFIER);
    let field = Field::new(Control::Secret, "url", "Webhook URL").required();
    let hint = "Such as an incoming webhook of Slack. It is stored as a Secret, and never shown again.";
    let address = guided.ask(&mut form, "secret", field.hint(hint));
    require_url(&mut form, "url", &address);
    let formats = [
        ("", "Slack's for Slack, and otherwise JSON"),
        ("SLACK", "Slack's"),
        ("STANDARD", "JSON, as Standard Webhooks"),
    ];
    guided.ask(&mut form, "format", Field::select("format", "Format", formats));
    let field = Field::new(Control::Secret, "signing", "Signing secret").rare();
    let hint = "With it, the receiver can verify the header `webhook-signature`.";
    guided.ask(&mut form, "signing-secret", field.hint(hint));

    guided.omit(&["url"]);
    let paths = &[("signingSecret", "signing"), ("spec.webhook", "url"), ("", "name")];
    guided.create(&mut form, Draft::new(&NOTIFIER, &name), paths).await;
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }
    let mut next = vec![("All notifications", "/console/notifications".to_owned())];
    next.extend(Purpose::Notifier { name: &name }.corrections(console, form.secret_name()).await);
    let done = Done { check: Some(checks::notifier_panel(console, &name)), next, ..Done::default() };
    Ok(done.show(&form, "Notifier", &format!("the Notifier `{name}` is added")))
}

pub(super) fn require_url(form: &mut Form<'_>, field: &str, address: &str) {
    if !Url::parse(address).is_ok_and(|url| matches!(url.scheme(), "http" | "https")) {
        form.refuse(field, "this must be a URL that begins with `https://` or `http://`");
    }
}
