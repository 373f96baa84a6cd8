//! The User that a provider makes for a person, at their first log-in or by SCIM.

use octelium_api::{
    Kind,
    core::{User, user},
    meta::Metadata,
    name,
};
use octelium_consensus::Stored;
use octelium_tokens::browser::derive;
use uuid::Uuid;

use crate::change::plan::{Plan, lasting_reference};

/// Leaves room for a suffix.
const NAME_BYTES_MAX: usize = 32;
const DISPLAY_NAME_BYTES_MAX: usize = 100;

pub struct NewUser<'a> {
    pub provider: &'a Stored,
    /// What it is named after.
    pub wish: &'a str,
    /// Whether that is from a verified address. Only such a name goes without a suffix: anyone can call themselves `admin`.
    pub is_verified: bool,
    /// Tells the person from all others.
    pub account: &'a str,
    pub display_name: &'a str,
}

impl NewUser<'_> {
    /// It isn't in the plan yet.
    pub fn make(&self, plan: &Plan) -> User {
        let printable = self.display_name.chars().filter(|sign| !sign.is_control());
        let mut display_name: String = printable.take(DISPLAY_NAME_BYTES_MAX).collect();
        display_name.truncate(display_name.floor_char_boundary(DISPLAY_NAME_BYTES_MAX));
        let (name, uid) = (self.free_name(plan), Uuid::new_v4().to_string());
        User {
            metadata: Some(Metadata { name, uid, display_name, ..Metadata::default() }),
            spec: Some(user::Spec { r#type: user::spec::Type::Human.into(), ..user::Spec::default() }),
            status: Some(user::Status {
                identity_provider_ref: Some(lasting_reference(&self.provider.object)),
                ..user::Status::default()
            }),
            ..User::default()
        }
    }

    /// The same on every node, so that two attempts at once conflict.
    fn free_name(&self, plan: &Plan) -> String {
        let words: Vec<&str> =
            self.wish.split(|sign: char| !sign.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
        let mut base = words.join("-").to_ascii_lowercase();
        base.truncate(NAME_BYTES_MAX);
        let base = Some(base.trim_end_matches('-')).filter(|base| name::is_plain(base));
        let plain = base.filter(|_| self.is_verified).map(str::to_owned);
        let suffixed = (0_u32..).map(|round| {
            let digest = derive("name", format!("{round} {}", self.account).as_bytes());
            let suffix: String = digest.chars().filter(char::is_ascii_alphanumeric).take(5).collect();
            format!("{}-{}", base.unwrap_or("user"), suffix.to_ascii_lowercase())
        });
        plain.into_iter().chain(suffixed).find(|name| plan.by_name(Kind::User, name).is_none()).unwrap_or_default()
    }
}
