//! What an administrator has written, and what it promises. It bounds decisions, and doesn't predict them.

use super::{Name, voice::Naming};

pub const TEAMS: [Name; 2] = ["blue", "red"];
pub const ALIASES: [Name; 2] = ["fast", "smart"];
/// Each is a provider, and what it is asked for.
pub const MODELS: [Name; 3] = ["one/small", "one/large", "two/small"];
/// What callers ask for. The wildcard `any/*` leads to the provider `one`.
pub const NAMES: [Name; 8] =
    ["fast", "smart", "one/small", "one/large", "two/small", "any/small", "any/large", "one/small-20260101"];
/// What Budgets list.
pub const BUDGETED: [Name; 6] = ["fast", "smart", "one/small", "any/large", "small", "two/*"];

/// Every `allow` lists this User, who has a Budget for each of [`BUDGETED`].
pub const PAYER: Name = "payer";
/// Ann is in the Group `staff`, a member of `blue` and the owner of `red`. Bob is a member of `blue`.
pub const PEOPLE: [Name; 3] = ["ann", "bob", "cat"];
/// Keys with their Users. `blue-key` works only for that team, and the User `own` was made for its key.
pub const KEYS: [(Name, Name); 5] =
    [("ann-key", "ann"), ("blue-key", "ann"), ("cat-key", "cat"), ("own", "own"), ("bot.red", "bot.red")];
/// Tasks with their parents.
pub const TASKS: [(Name, Name, Scope); 6] = [
    ("ann-task", "ann", Scope::Model("one/*")),
    ("child-task", "ann-task", Scope::Service("ai")),
    ("bob-task", "bob", Scope::Service("web")),
    ("ann-key-task", "ann-key", Scope::Whole),
    ("cat-key-task", "cat-key", Scope::Whole),
    ("own-task", "own", Scope::Whole),
];

#[derive(Debug)]
pub struct World {
    pub service: Name,
    /// Models are OpenAI's and hold conversations. Otherwise they are Anthropic's, with chats and batches.
    pub has_voice: bool,
    /// The key that the facts are about.
    pub key: Name,
    pub may_administer: bool,
    /// The targets of each of the [`ALIASES`].
    pub targets: [Vec<Name>; 2],
    pub facts: Vec<Fact>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Fact {
    /// A User, Group or team is in this `allow`, once that exists.
    Listed(Place, Name),
    /// An ALLOW rule for the whole Service, with its priority.
    WideRule(Holder, i32),
    /// A team has the Service, or only one name of it.
    Share(Name, Option<Name>),
    KeyGrant,
    Allow(Place),
    Require(Holder, When, Demand),
    HttpReadOnly(Holder),
    KeyScope(Scope),
    /// A Budget for this name is too small for any call.
    TinyBudget(Name),
}

/// What can have an `allow`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Place {
    Service,
    /// `/admin`.
    Route,
    Provider(Name),
    Alias(Name),
}

/// What can have rules or requirements.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Holder {
    Service,
    Route,
    /// A Policy of the Group `staff`.
    Staff,
    Key,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum When {
    Always,
    /// At an agent, it sends a message.
    Posting,
    /// The name may lead to a provider's `small`.
    SmallModel,
    /// It reads an attribute that nobody has.
    Missing,
    Failing,
    Marked,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Demand {
    Mark,
    Approval,
    ReadOnly,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Scope {
    Whole,
    Service(Name),
    Model(Name),
    Tool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Request {
    Get(Name),
    Post(Name),
    Chat(Name),
    Batch(Name),
    /// A method of A2A.
    Agent(Name),
    Voice(Name, Naming),
}

impl Request {
    /// The name of a model.
    pub fn asked(self) -> Option<Name> {
        if let Self::Chat(name) | Self::Batch(name) | Self::Voice(name, _) = self { Some(name) } else { None }
    }

    pub fn writes(self) -> bool {
        matches!(self, Self::Post(_) | Self::Batch(_) | Self::Agent("SendMessage"))
    }

    fn is_on_route(self) -> bool {
        matches!(self, Self::Get(path) | Self::Post(path) if path.to_lowercase().starts_with("/admin"))
    }
}

/// What has started a task, or the person behind a key.
pub fn parent(caller: Name) -> Option<Name> {
    let mut all = KEYS.into_iter().chain(TASKS.map(|(task, parent, _)| (task, parent)));
    all.find(|&(child, parent)| child == caller && parent != caller).map(|(_, parent)| parent)
}

/// Whether the caller is `ancestor`, or one of its keys or tasks.
pub fn descends(caller: Name, ancestor: Name) -> bool {
    caller == ancestor || parent(caller).is_some_and(|parent| descends(parent, ancestor))
}

fn is_in(caller: Name, entry: Name) -> bool {
    let users: &[Name] = match entry {
        "staff" => &["ann"],
        "blue" => &["ann", "bob"],
        "red" => &["ann", "bot.red"],
        _ => &[entry],
    };
    users.iter().any(|user| descends(caller, user))
}

pub fn covers(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start))
}

impl World {
    /// One in which everybody is admitted.
    pub fn open(service: Name) -> Self {
        let targets = [vec![MODELS[0]], vec![MODELS[1]]];
        let facts = vec![Fact::WideRule(Holder::Service, 0)];
        Self { service, has_voice: false, key: "own", may_administer: false, targets, facts }
    }

    pub fn has(&self, fact: Fact) -> bool {
        self.facts.contains(&fact)
    }

    pub fn has_models(&self) -> bool {
        self.service == "ai"
    }

    pub fn is_agent(&self) -> bool {
        self.service == "agent"
    }

    pub fn is_of_team(&self) -> bool {
        self.service == "web.red"
    }

    pub fn key_scope(&self) -> Option<Scope> {
        self.facts.iter().find_map(|fact| if let Fact::KeyScope(scope) = fact { Some(*scope) } else { None })
    }

    pub fn tiny_budget(&self) -> Option<Name> {
        self.facts.iter().find_map(|fact| if let Fact::TinyBudget(name) = fact { Some(*name) } else { None })
    }

    /// The models behind a name, with an alias's fallback.
    pub fn behind(&self, name: Name) -> Vec<Name> {
        if let Some(index) = ALIASES.iter().position(|alias| *alias == name) {
            return self.targets[index].clone();
        }
        let name = name.trim_end_matches("-20260101").replace("any/", "one/");
        MODELS.into_iter().filter(|model| covers(&name, model) || model.ends_with(&name)).collect()
    }

    /// Whether the model is behind the name, and isn't just its fallback.
    pub fn stands_for(&self, name: Name, model: Name) -> bool {
        let models = self.behind(name);
        if ALIASES.contains(&name) { models[0] == model } else { models.contains(&model) }
    }

    pub fn lists(&self, place: Place, caller: Name) -> bool {
        let is_entry = |fact: &Fact| matches!(*fact, Fact::Listed(at, entry) if at == place && is_in(caller, entry));
        self.has(Fact::Allow(place)) && self.facts.iter().any(is_entry)
    }

    /// Whether an `allow`, a share or the grant of a key with its own User names the caller for this request.
    pub fn grants(&self, caller: Name, request: Request) -> bool {
        let has_provider = |name, provider| self.behind(name).iter().any(|model| model.starts_with(provider));
        let is_about = |place| match place {
            Place::Service => true,
            Place::Route => request.is_on_route(),
            Place::Provider(provider) => request.asked().is_some_and(|name| has_provider(name, provider)),
            Place::Alias(alias) => request.asked() == Some(alias),
        };
        self.facts.iter().any(|fact| match *fact {
            Fact::Allow(place) => is_about(place) && self.lists(place, caller),
            Fact::Share(team, only) => is_in(caller, team) && (only.is_none() || only == request.asked()),
            Fact::KeyGrant => self.key == "own" && descends(caller, "own"),
            _ => false,
        })
    }

    pub fn has_wide_rule(&self, caller: Name, request: Request) -> bool {
        let counts = |holder| self.binds(holder, caller, request) && (holder != Holder::Key || self.key == "own");
        self.facts.iter().any(|fact| matches!(*fact, Fact::WideRule(holder, _) if counts(holder)))
    }

    /// Whether the `allow` at this place must list whoever has reached the model with this request.
    pub fn guards(&self, place: Place, request: Request, model: Option<Name>) -> bool {
        match (place, request.asked().zip(model)) {
            (Place::Route, _) => request.is_on_route(),
            (Place::Provider(provider), Some((_, model))) => model.starts_with(provider),
            (Place::Alias(alias), Some((asked, model))) => {
                let has_own = self.has(Fact::Allow(Place::Alias(asked)));
                alias == asked || self.stands_for(alias, model) && !has_own
            }
            _ => false,
        }
    }

    pub fn binds(&self, holder: Holder, caller: Name, request: Request) -> bool {
        match holder {
            Holder::Service => true,
            Holder::Route => request.is_on_route(),
            Holder::Staff => is_in(caller, "staff"),
            Holder::Key => descends(caller, self.key),
        }
    }

    pub fn holds(&self, when: When, request: Request, is_marked: bool) -> bool {
        let may_be_small = |name| self.behind(name).iter().any(|model| model.ends_with("small"));
        match when {
            When::Always | When::Missing | When::Failing => true,
            When::Posting => matches!(request, Request::Post(_) | Request::Agent("SendMessage")),
            When::SmallModel => request.asked().is_some_and(may_be_small),
            When::Marked => is_marked,
        }
    }

    /// Whether the scopes of the caller and its ancestors all have the request.
    pub fn is_in_scope(&self, caller: Name, request: Request) -> bool {
        let has_name = |listed: Name, asked: Name| {
            covers(listed, asked) || self.behind(asked).iter().all(|model| self.behind(listed).contains(model))
        };
        let of_tasks = TASKS.into_iter().map(|(task, _, scope)| (task, scope));
        let all = of_tasks.chain(self.key_scope().map(|scope| (self.key, scope)));
        all.filter(|(holder, _)| descends(caller, holder)).all(|(_, scope)| match scope {
            Scope::Whole => true,
            Scope::Service(service) => service == self.service,
            Scope::Model(listed) => request.asked().is_some_and(|asked| has_name(listed, asked)),
            Scope::Tool => false,
        })
    }
}
