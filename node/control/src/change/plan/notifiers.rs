//! Warns of a Notifier's signing secret when either of them changes.

use std::collections::HashMap;

use octelium_api::{Kind, Object, notifier};
use octelium_consensus::SealingKey;
use octelium_tokens::seal;

use super::{Plan, Warnings};
use crate::change::signing_secret;

impl Plan {
    pub(super) fn warn_of_signing_secrets(&self, sealing: &SealingKey, warnings: &mut Warnings) {
        let puts = self.puts().filter(|put| matches!(put.object.kind(), Kind::Notifier | Kind::Secret));
        let puts: HashMap<_, _> =
            puts.filter(|put| put.is_change()).map(|put| ((put.object.kind(), put.object.name()), put)).collect();
        if puts.is_empty() {
            return;
        }
        for object in self.list(Kind::Notifier) {
            let Object::Notifier(resource) = object else { continue };
            let Some(named) = notifier::webhook(resource).and_then(|it| it.signing_secret.as_ref()) else { continue };
            let name = named.from_secret.as_str();
            let secret = puts.get(&(Kind::Secret, name));
            let (put, field) = match (puts.get(&(Kind::Notifier, object.name())), secret) {
                (Some(put), _) => (put, "spec.webhook.signingSecret"),
                (None, Some(put)) => (put, "data"),
                (None, None) => continue,
            };
            let stored = || seal::open_data(sealing, self.state.by_name(Kind::Secret, name)?);
            let data = secret.and_then(|put| put.secret.clone()).or_else(stored);
            if let Some(warning) = data.and_then(|data| signing_secret::warning(name, &data)) {
                let id = (put.object.kind(), put.object.uid().to_owned());
                warnings.entry(id).or_default().push(format!("{field}: {warning}"));
            }
        }
    }
}
