//! The resources that a command line names, written as for kubectl: `svc a b`, `svc/a user/b`, `svc,user` or `all`.

use clap_complete::{ArgValueCandidates, ArgValueCompleter};
use octelium_api::{Kind, name};

use crate::{UsageError, keys, kinds, names};

/// The kinds that manifests create: those of `all`, and those that `--prune` deletes.
pub const ALL: [Kind; 11] = [
    Kind::Service,
    Kind::Credential,
    Kind::Budget,
    Kind::Notifier,
    Kind::User,
    Kind::Group,
    Kind::Policy,
    Kind::Namespace,
    Kind::IdentityProvider,
    Kind::Secret,
    Kind::Config,
];

/// A kind and the name that the server stores. The name of the ClusterConfig is empty.
pub type Id = (Kind, String);

/// What a command acts on.
#[derive(Debug, PartialEq, Eq)]
pub enum Targets {
    /// All resources of these kinds.
    Kinds(Vec<Kind>),
    /// These resources.
    Named(Vec<Id>),
}

/// The arguments that name resources.
#[derive(Debug, clap::Args)]
pub struct Words {
    /// The kind, such as service, user or policy; or a resource, such as service/orders
    #[arg(index = 1, required = true, value_name = "KIND[/NAME]", add = ArgValueCandidates::new(kinds::candidates))]
    first: Option<String>,
    /// The name of a resource. A Service without a Namespace is in `default`
    #[arg(index = 2, value_name = "NAME", add = ArgValueCompleter::new(names::complete))]
    rest: Vec<String>,
    #[command(flatten)]
    pub namespace: Namespace,
}

impl Words {
    /// Those of a command whose other arguments follow the name.
    pub fn of(first: &str, name: Option<&str>, namespace: &Namespace) -> Self {
        let namespace = Namespace { name: namespace.name.clone() };
        Self { first: Some(first.to_owned()), rest: Vec::from_iter(name.map(str::to_owned)), namespace }
    }

    /// Reads the words.
    ///
    /// # Errors
    /// If a kind is unknown, the forms are mixed, or `--namespace` doesn't fit.
    pub fn targets(&self) -> Result<Targets, UsageError> {
        let first = self.first.as_deref().unwrap_or_default();
        let targets = match first {
            _ if first.contains('/') => Targets::Named(
                self.first.iter().chain(&self.rest).map(|word| self.pair(word)).collect::<Result<_, _>>()?,
            ),
            _ if !self.rest.is_empty() && (first == "all" || first.contains(',')) => {
                return Err(UsageError(format!("`{first}` takes no names; write each resource as KIND/NAME")));
            }
            _ if !self.rest.is_empty() => {
                let kind = kinds::before_name(first).or_else(|_| kind(first))?;
                Targets::Named(self.rest.iter().map(|name| self.id(kind, name)).collect::<Result<_, _>>()?)
            }
            // Only Services are in a Namespace.
            "all" if self.namespace.name.is_some() => Targets::Kinds(vec![Kind::Service]),
            "all" => Targets::Kinds(ALL.to_vec()),
            _ => match first.split(',').map(kind).collect::<Result<Vec<_>, _>>()?.as_slice() {
                [Kind::ClusterConfig] => Targets::Named(vec![(Kind::ClusterConfig, String::new())]),
                kinds if kinds.contains(&Kind::ClusterConfig) => {
                    return Err(UsageError("the ClusterConfig cannot be listed with other kinds".into()));
                }
                kinds => Targets::Kinds(kinds.to_vec()),
            },
        };
        let kinds = targets.kinds();
        if self.namespace.name.is_some() && !kinds.contains(&Kind::Service) {
            return Err(UsageError(format!("--namespace applies to Services, not to kind {}", kinds[0])));
        }
        Ok(targets)
    }

    /// The resources, for a command that never acts on a whole kind.
    ///
    /// # Errors
    /// As [`Self::targets`], and if there is no name.
    pub fn named(&self) -> Result<Vec<Id>, UsageError> {
        match self.targets()? {
            Targets::Named(ids) => Ok(ids),
            Targets::Kinds(_) => Err(UsageError("a name is missing: write KIND NAME or KIND/NAME".into())),
        }
    }

    /// The resource, for a command that acts on exactly one.
    ///
    /// # Errors
    /// As [`Self::named`], and if there are several names.
    pub fn one(&self) -> Result<Id, UsageError> {
        match <[Id; 1]>::try_from(self.named()?) {
            Ok([id]) => Ok(id),
            Err(ids) => Err(UsageError(format!("this command takes one resource, not {}", ids.len()))),
        }
    }

    /// Whether a Namespace is named as a team.
    pub fn means_team(&self) -> bool {
        let pairs = self.rest.iter().filter(|word| word.contains('/'));
        self.first.iter().chain(pairs).filter_map(|word| word.split('/').next()).any(kinds::is_team)
    }

    /// Whether Credentials are named only as keys, so that those of other types aren't meant.
    pub fn means_keys(&self) -> bool {
        let pairs = self.rest.iter().filter(|word| word.contains('/'));
        let words =
            self.first.iter().chain(pairs).flat_map(|word| word.split('/').next().unwrap_or_default().split(','));
        let mut of_credentials = words.filter(|word| kinds::parse(word) == Ok(Kind::Credential)).peekable();
        of_credentials.peek().is_some()
            && of_credentials.all(|word| keys::WORDS.contains(&word.to_ascii_lowercase().as_str()))
    }

    fn pair(&self, word: &str) -> Result<Id, UsageError> {
        let (of, name) = word.split_once('/').ok_or_else(|| mixed(word))?;
        self.id(kinds::before_name(of).or_else(|_| kind(of))?, name)
    }

    fn id(&self, kind: Kind, name: &str) -> Result<Id, UsageError> {
        match kind {
            _ if name.contains('/') => Err(mixed(name)),
            _ if name.is_empty() => Err(UsageError(format!("the name of the {kind} is empty"))),
            Kind::ClusterConfig => Err(UsageError("there is only one ClusterConfig; omit the name".into())),
            Kind::Service => Ok((kind, self.namespace.service(name)?)),
            _ => Ok((kind, name.to_owned())),
        }
    }
}

impl Targets {
    /// The kinds, each once, in the order of the command line.
    pub fn kinds(&self) -> Vec<Kind> {
        let mut kinds = match self {
            Self::Kinds(kinds) => kinds.clone(),
            Self::Named(ids) => ids.iter().map(|(kind, _)| *kind).collect(),
        };
        let mut seen = std::collections::BTreeSet::new();
        kinds.retain(|kind| seen.insert(*kind));
        kinds
    }
}

/// `--namespace`
#[derive(Debug, clap::Args)]
pub struct Namespace {
    /// The Namespace of the Services
    #[arg(id = "namespace", short = 'n', long = "namespace", value_name = "NAMESPACE")]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub name: Option<String>,
}

impl Namespace {
    /// The full name of a Service in this Namespace.
    ///
    /// # Errors
    /// If `service` names another Namespace.
    pub fn service(&self, service: &str) -> Result<String, UsageError> {
        match (service.split_once('.'), &self.name) {
            (None, Some(namespace)) => Ok(format!("{service}.{namespace}")),
            (Some((_, own)), Some(namespace)) if own != namespace => Err(UsageError(format!(
                "Service `{service}` is in Namespace `{own}`, but --namespace is `{namespace}`"
            ))),
            _ => Ok(name::canonical_service(service)),
        }
    }

    /// Whether `--namespace` includes the resource. It restricts Services only.
    pub fn includes(&self, kind: Kind, name: &str) -> bool {
        kind != Kind::Service || self.name.as_ref().is_none_or(|namespace| name::split_service(name).1 == namespace)
    }
}

/// Reads the name of a Service, written as `NAME` or `service/NAME`.
///
/// # Errors
/// If it is empty or has another kind.
pub fn service_name(text: &str) -> Result<String, String> {
    match text.split_once('/') {
        None if !text.is_empty() => Ok(text.to_owned()),
        Some((kind, name)) if kinds::parse(kind) == Ok(Kind::Service) && !name.is_empty() => Ok(name.to_owned()),
        _ => Err("expected the name of a Service, or service/NAME".to_owned()),
    }
}

fn kind(text: &str) -> Result<Kind, UsageError> {
    kinds::parse(text).map_err(|error| UsageError(format!("`{text}`: {error}")))
}

fn mixed(word: &str) -> UsageError {
    UsageError(format!("`{word}`: write either KIND NAME NAME or KIND/NAME KIND/NAME"))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        words: Words,
    }

    fn targets(line: &str) -> Result<Targets, UsageError> {
        Line::parse_from(["get"].into_iter().chain(line.split_whitespace())).words.targets()
    }

    fn named(ids: &[(Kind, &str)]) -> Targets {
        Targets::Named(ids.iter().map(|(kind, name)| (*kind, (*name).to_owned())).collect())
    }

    #[test]
    fn the_forms_of_kubectl_are_read() {
        for (line, expected) in [
            ("svc", Targets::Kinds(vec![Kind::Service])),
            ("svc,users", Targets::Kinds(vec![Kind::Service, Kind::User])),
            ("all", Targets::Kinds(ALL.to_vec())),
            ("all -n prod", Targets::Kinds(vec![Kind::Service])),
            ("cc", named(&[(Kind::ClusterConfig, "")])),
            ("svc a b.prod", named(&[(Kind::Service, "a.default"), (Kind::Service, "b.prod")])),
            ("svc a b.prod -n prod", named(&[(Kind::Service, "a.prod"), (Kind::Service, "b.prod")])),
            ("svc/a user/ann -n prod", named(&[(Kind::Service, "a.prod"), (Kind::User, "ann")])),
        ] {
            assert_eq!(targets(line).unwrap(), expected, "{line}");
        }
    }

    #[test]
    fn contradictions_are_reported() {
        for (line, expected) in [
            ("pod/a", "`pod`: no such kind"),
            ("svc/a b", "`b`: write either"),
            ("svc svc/a", "`svc/a`: write either"),
            ("svc/", "the name of the Service is empty"),
            ("all a", "`all` takes no names"),
            ("cc default", "there is only one ClusterConfig"),
            ("user -n prod", "--namespace applies to Services"),
            ("svc a.dev -n prod", "Service `a.dev` is in Namespace `dev`"),
        ] {
            let error = targets(line).unwrap_err().0;
            assert!(error.starts_with(expected), "{line}: {error}");
        }
    }
}
