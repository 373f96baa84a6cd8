//! Whose resources a form makes: the cluster's, or a team's.

use octelium_api::{Kind, core::namespace::spec::Team, name, team};
use tonic::Code;

use super::field::Field;
use crate::console::{Console, api::Failure, kinds::Places, url};

/// The default is the cluster.
#[derive(Default)]
pub struct Place {
    /// Empty for the cluster.
    pub team: String,
    /// Those that are open to the visitor.
    pub all: Places,
}

pub struct Link {
    pub label: String,
    pub link: String,
    pub is_current: bool,
}

impl Place {
    /// The team of the resource named `about` or of the parameter `team`, or else the first place where the visitor may create this kind.
    pub async fn of(console: &Console, kind: Kind, about: &str) -> Result<Self, Failure> {
        let all = console.places(kind).await;
        let own = name::suffix(about).filter(|team| all.teams.iter().any(|it| it == team));
        let wanted = own.map_or_else(|| console.parameter("team"), str::to_owned);
        let team = match wanted.is_empty() {
            true if all.outside_teams => Some(wanted),
            true => all.teams.first().cloned(),
            false => all.teams.contains(&wanted).then_some(wanted),
        };
        let refusal =
            || Failure::new(Code::PermissionDenied, "only an administrator or an owner of the team may do this");
        Ok(Self { team: team.ok_or_else(refusal)?, all })
    }

    pub fn is_team(&self) -> bool {
        !self.team.is_empty()
    }

    /// `None` for the cluster.
    pub async fn settings(&self, console: &Console) -> Result<Option<Team>, Failure> {
        if !self.is_team() {
            return Ok(None);
        }
        Ok(team::Team::of(&console.get(Kind::Namespace, &self.team).await?).map(|team| team.spec.clone()))
    }

    /// Whether the resource of this name is here.
    pub fn has(&self, name: &str) -> bool {
        name::suffix(name).filter(|team| self.all.teams.iter().any(|it| it == team)).unwrap_or_default() == self.team
    }

    /// What ends every name here.
    pub fn suffix(&self) -> String {
        if self.is_team() { format!(".{}", self.team) } else { String::new() }
    }

    /// The full name, whether or not the visitor has typed its end.
    pub fn name(&self, given: &str) -> String {
        if given.is_empty() || given.contains('.') { given.to_owned() } else { [given, &self.suffix()].concat() }
    }

    /// The name for a resource that goes with the one named `of`, like `orders-key`.
    pub fn derived(&self, of: &str, tail: &str) -> String {
        let suffix = self.suffix();
        name::Derived::new(of.strip_suffix(&suffix).unwrap_or(of)).beside(&suffix).with(tail)
    }

    /// The field for a new resource's name.
    pub fn name_field(&self, label: &'static str, example: &str) -> Field {
        let hint = format!("Lower-case letters, digits and hyphens, such as `{example}`.");
        Field::text("name", label).suffix(&self.suffix()).hint(&hint).required()
    }

    /// This form in each place.
    pub fn links(&self, console: &Console) -> Vec<Link> {
        let cluster = self.all.outside_teams.then_some("");
        let link = |team: &str| Link {
            label: if team.is_empty() { "Whole cluster".to_owned() } else { format!("Team {team}") },
            link: url(&console.path, &[("team", team)]),
            is_current: team == self.team,
        };
        cluster.into_iter().chain(self.all.teams.iter().map(String::as_str)).map(link).collect()
    }
}
