//! The switch for personal keys.

use octelium_api::{Kind, core::ClusterConfig, duration, portable};
use tonic::Code;

use super::{
    done::Done,
    field::Field,
    page::{Form, Step},
};
use crate::{
    console::{Console, Outcome, api::Failure},
    words,
};

const OFF: &str = "off";
/// The first is proposed.
const LIVES: [&str; 4] = ["90d", "7d", "30d", "365d"];

pub(crate) async fn answer(console: &Console) -> Outcome {
    let stored = console.get(Kind::ClusterConfig, "").await?;
    if !console.may_write("update", Kind::ClusterConfig, "").await {
        return Err(Failure::new(Code::PermissionDenied, "you may not change the cluster's settings"));
    }
    let mut wanted = ClusterConfig::try_from(portable::object(&stored)).unwrap_or_default();
    let life = &mut wanted.spec.get_or_insert_default().authentication.get_or_insert_default().personal_key_duration;
    let present = life.as_ref().and_then(duration::to_std);

    let lead = format!(
        "People make their own keys, in the portal or with `octeliumctl create key`. Such a key acts as its owner at Services that \
         they may use, and administers nothing. This is {} now.",
        if present.is_some() { "on" } else { OFF }
    );
    let (mut form, version) = Form::editing(console, "Personal keys", &lead, &stored);

    let mut lives: Vec<_> = LIVES.into_iter().filter_map(duration::parse).collect();
    let proposed = present.or(lives.first().copied()).map(duration::text).unwrap_or_default();
    lives.extend(present);
    lives.sort();
    lives.dedup();
    let on = lives.iter().map(|life| (duration::text(*life), format!("On, for up to {}", words::span(life.as_secs()))));
    let field = Field::select("life", "Personal keys", on.chain([(OFF.to_owned(), "Off".to_owned())]));
    let chosen = form.add(field.value(&proposed).hint("Keys that exist keep working until they expire."));

    let chosen = duration::parse(&chosen);
    *life = chosen.map(duration::from_std);
    form.update(&stored, wanted.into(), &version, &[("spec", "life")]);
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }

    let sentence = match chosen {
        Some(life) => format!("people can make their own keys, which last up to {}", words::span(life.as_secs())),
        None => "people can no longer make their own keys".to_owned(),
    };
    let next = vec![("All keys", "/console/keys".to_owned()), ("Invite a person", "/console/invite".to_owned())];
    Ok(Done { next, ..Done::default() }.show(&form, "Personal keys", &sentence))
}
