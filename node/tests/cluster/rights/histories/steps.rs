//! What can happen in a history, to the model and to the node.

use std::collections::BTreeSet;

use tonic::Code;

use super::{
    Case, History,
    model::{GROUPS, Name, Outcome, PEOPLE, SERVICES, Share, TEAMS, Token, bot, owning_team},
};

/// How many edits shape the resources before they are first applied.
const FIRST_EDITS: usize = 14;

#[derive(Debug, Clone, Copy)]
pub enum Step {
    Create(Name),
    Delete(Name),
    Edit(Edit),
    /// Locks a person or a team, or unlocks them.
    ToggleLock(Name),
    /// Gives the team's key a new token. `by` is the index of an owner's token, or `None` for the administrator.
    Rotate {
        team: Name,
        by: Option<usize>,
        overlaps: bool,
    },
    PersonalKey {
        user: Name,
        team: Option<Name>,
        is_without_roles: bool,
    },
}

/// A change of the resource that it names first. All but `Share` add what is missing, and remove what is there.
#[derive(Debug, Clone, Copy)]
pub enum Edit {
    Owner(Name, Name),
    Member(Name, Name),
    Viewer(Name, Name),
    Share(Name, Name, Option<Share>),
    Group(Name, Name),
    Disabled(Name),
}

fn toggle(list: &mut BTreeSet<Name>, entry: Name) {
    if !list.remove(entry) {
        list.insert(entry);
    }
}

/// A team comes before its Service.
fn all_names() -> Vec<Name> {
    [&PEOPLE[..], &TEAMS, &SERVICES].concat()
}

impl History<'_> {
    pub async fn begin(&mut self) {
        all_names().into_iter().for_each(|name| self.model.create(name));
        for _ in 0..FIRST_EDITS {
            if let Some(edit) = self.choose_edit() {
                self.edit(edit);
            }
        }
        self.lines.push(format!("{:?}\n{:?}", self.model.people, self.model.teams));
        self.create(&all_names()).await;
        for team in TEAMS {
            let step = self.choose_rotation(team);
            self.take(step).await;
        }
    }

    pub async fn end(&self) {
        self.site.delete(&self.model, &all_names()).await;
    }

    /// `None` if the dice ask for something that isn't possible now.
    pub fn choose(&mut self) -> Option<Step> {
        let missing = all_names().into_iter().find(|name| !self.model.has(name));
        if let Some(name) = missing.filter(|_| self.dice.below(4) > 0) {
            return Some(Step::Create(name));
        }
        let (user, team) = (self.dice.pick(&PEOPLE), self.dice.pick(&TEAMS));
        match self.dice.below(13) {
            0..3 => {
                let name = self.dice.pick(&all_names());
                self.model.has(name).then_some(Step::Delete(name))
            }
            3..6 => self.choose_edit().map(Step::Edit),
            6..8 => {
                let steps = [Step::ToggleLock(team), Step::ToggleLock(user), Step::Edit(Edit::Disabled(user))];
                (self.model.has(user) && self.model.has(team)).then(|| self.dice.pick(&steps))
            }
            8..11 => (!self.model.teams.get(team)?.is_locked).then(|| self.choose_rotation(team)),
            _ => {
                // Without a choice, the first of the person's teams would pay.
                let last = self.model.teams_of(&Token { user, ..Token::default() }).last().map(|(name, _)| name);
                let team = self.dice.pick(&[None, Some(team), last, last]);
                let is_without_roles = self.dice.below(2) == 0;
                let is_possible = self.model.has(user) && self.model.works(&Token { user, team, ..Token::default() });
                is_possible.then_some(Step::PersonalKey { user, team, is_without_roles })
            }
        }
    }

    fn choose_edit(&mut self) -> Option<Edit> {
        let Self { dice, model, .. } = self;
        let (user, team, service) = (dice.pick(&PEOPLE), dice.pick(&TEAMS), dice.pick(&SERVICES));
        let edit = match dice.below(14) {
            0..4 => Edit::Owner(team, dice.pick(&[user, user, user, bot(team), "crew"])),
            4 => Edit::Member(team, dice.pick(&[user, "crew"])),
            5 => dice.pick(&[Edit::Member(team, user), Edit::Viewer(team, user)]),
            6..9 => Edit::Group(user, dice.pick(&GROUPS)),
            _ if !model.has(service) || owning_team(service) == Some(team) => return None,
            _ if model.teams.get(team)?.shares.contains_key(service) && dice.below(2) == 0 => {
                Edit::Share(team, service, None)
            }
            _ if service == "orders" => Edit::Share(team, service, Some(Share::Whole)),
            _ => Edit::Share(team, service, Some(dice.pick(&[Share::Whole, Share::SmallModel]))),
        };
        (model.has(user) && model.has(team)).then_some(edit)
    }

    fn choose_rotation(&mut self, team: Name) -> Step {
        let owners = (0..self.model.tokens.len()).filter(|&index| self.model.owns(&self.model.tokens[index], team));
        let owners = Vec::from_iter(owners);
        let by = (!owners.is_empty()).then(|| self.dice.pick(&owners));
        Step::Rotate { team, by, overlaps: self.dice.below(2) == 0 }
    }

    pub async fn take(&mut self, step: Step) {
        self.lines.push(format!("{step:?}"));
        match step {
            Step::Create(name) => {
                let has_legacy = self.model.legacies.remove(name);
                self.note(Case::NamesakeOfListedUser, has_legacy && PEOPLE.contains(&name));
                self.note(Case::NamesakeOfSharedService, has_legacy && SERVICES.contains(&name));
                self.note(Case::NamesakeOfPayingTeam, has_legacy && TEAMS.contains(&name));
                self.model.create(name);
                // With people in it, a new team shows whether they get anything of its namesake's.
                if let Some(team) = self.model.teams.get_mut(name) {
                    team.owners.extend(self.model.people.keys());
                    team.shares.extend(self.model.services.get("ai").map(|&ai| (ai, Share::Whole)));
                }
                self.create(&[name]).await;
            }
            Step::Delete(name) => {
                self.site.delete(&self.model, &[name]).await;
                self.model.delete(name);
            }
            Step::Edit(edit) => {
                let name = self.edit(edit);
                self.site.cluster.api.apply(&[self.site.document(&self.model, name)]).await;
            }
            Step::ToggleLock(name) => {
                let (kind, is_locked) = match self.model.people.get_mut(name) {
                    Some(person) => ("User", &mut person.is_locked),
                    None => ("Namespace", &mut self.model.teams.get_mut(name).unwrap().is_locked),
                };
                *is_locked = !*is_locked;
                self.site.set_lock(kind, name, *is_locked).await;
            }
            Step::Rotate { team, by, overlaps } => self.rotate(team, by, overlaps).await,
            Step::PersonalKey { user, team, is_without_roles } => {
                let token = Token { user, team, is_without_roles, key: Some(self.model.new_id()), ..Token::default() };
                self.site.cluster.api.apply(&self.site.key(&token)).await;
                self.issue(token).await;
            }
        }
    }

    /// Changes the model, and returns the resource's name.
    fn edit(&mut self, edit: Edit) -> Name {
        let (Edit::Owner(name, _)
        | Edit::Member(name, _)
        | Edit::Viewer(name, _)
        | Edit::Share(name, ..)
        | Edit::Group(name, _)
        | Edit::Disabled(name)) = edit;
        let (team, person) = (self.model.teams.get_mut(name), self.model.people.get_mut(name));
        match edit {
            Edit::Owner(_, entry) => toggle(&mut team.unwrap().owners, entry),
            Edit::Member(_, entry) => toggle(&mut team.unwrap().members, entry),
            Edit::Viewer(_, entry) => toggle(&mut team.unwrap().viewers, entry),
            Edit::Share(_, service, Some(share)) => _ = team.unwrap().shares.insert(service, share),
            Edit::Share(_, service, None) => _ = team.unwrap().shares.remove(service),
            Edit::Group(_, group) => toggle(&mut person.unwrap().groups, group),
            Edit::Disabled(_) => person.unwrap().is_disabled ^= true,
        }
        name
    }

    async fn create(&mut self, names: &[Name]) {
        self.site.create(&self.model, names).await;
        for &user in names.iter().filter(|name| PEOPLE.contains(name)) {
            self.issue(Token { user, ..Token::default() }).await;
        }
    }

    async fn rotate(&mut self, team: Name, by: Option<usize>, overlaps: bool) {
        let key = Some(self.model.teams[team].id);
        let mut token = Token { user: bot(team), key, team: Some(team), ..Token::default() };
        let mut api = self.site.cluster.api.clone();
        if let Some(index) = by {
            let (model, maker) = (&self.model, &self.model.tokens[index]);
            api = self.api_of(index);
            token.makers.clone_from(&maker.makers);
            token.makers.extend(model.people.get(maker.user).map(|person| person.id));
            token.makers_outcome =
                model.teams[team].shares.contains_key("orders").then(|| model.decide(maker, "orders", "POST"));
        }
        self.note(Case::DeniedMaker, token.makers_outcome == Some(Outcome::Refused));
        self.note(Case::MakerWhoNeedsApproval, token.makers_outcome == Some(Outcome::NeedsApproval));
        let is_bound = token.makers_outcome.is_some_and(|outcome| outcome < Outcome::Served);
        match self.site.generate(&api, &token, overlaps).await {
            Ok(secret) => {
                self.model.end_tokens(|old| old.key == key && !overlaps);
                self.keep(token, secret);
            }
            Err(status) => assert!(is_bound && status.code() == Code::PermissionDenied, "{status:?}"),
        }
    }

    /// The administrator makes the token.
    async fn issue(&mut self, token: Token) {
        let secret = self.site.generate(&self.site.cluster.api, &token, false).await.unwrap();
        self.keep(token, secret);
    }

    fn keep(&mut self, token: Token, secret: String) {
        self.lines.push(format!("    token {}: {token:?}", self.secrets.len()));
        self.model.tokens.push(token);
        self.secrets.push(secret);
    }
}
