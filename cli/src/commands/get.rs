//! `get`: prints or lists resources, once or as they change.

mod certificate;
mod event;
pub mod form;
pub mod members;
pub mod mine;
mod model;
pub mod noun;
mod team;
mod watch;

use clap::builder::RangedU64ValueParser;
use clap_complete::ArgValueCandidates;
use octelium_api::{
    Kind,
    meta::{
        CommonListOptions, ObjectReference,
        common_list_options::{
            OrderBy,
            order_by::{Mode, Type},
        },
    },
};

use crate::{
    UsageError,
    columns::Site,
    exit::{self, Exit, Failures},
    keys,
    kinds::Page,
    listing::{self, Out, Verb, View},
    names, output, pages,
    selector::Selector,
    session::Cluster,
    targets::{Targets, Words},
};
use form::Form;
use noun::Noun;

/// What to print, and how.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Arguments {
    #[command(subcommand)]
    noun: Option<Noun>,
    #[command(flatten)]
    words: Words,
    /// Output format: name, wide, json, yaml or jsonpath=EXPRESSION. Default: a table, or YAML for a single resource
    #[arg(short, long, visible_alias = "output", value_name = "FORMAT", value_parser = listing::parse)]
    #[arg(add = ArgValueCandidates::new(listing::candidates))]
    out: Option<Out>,
    /// Omit the header of a table
    #[arg(long)]
    no_headers: bool,
    /// List the Services of all Namespaces. This is the default
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    all_namespaces: bool,
    /// List only this page. The first page is 1
    #[arg(long, value_parser = RangedU64ValueParser::<u32>::new().range(1..=u64::from(pages::PAGE_MAX) + 1))]
    #[arg(conflicts_with_all = ["selector", "watch"])]
    page: Option<u32>,
    /// The number of resources on a page. By default the server chooses it
    #[arg(long, value_name = "N", default_value = "0", hide_default_value = true)]
    items_per_page: u32,
    /// Sort by name instead of by creation time
    #[arg(long)]
    order_by_name: bool,
    /// Reverse the order
    #[arg(long)]
    order_reverse: bool,
    /// List only the Sessions, Credentials, Devices or Authenticators of this User
    #[arg(long)]
    user: Option<String>,
    /// Print your own view: your keys, what is left of your Budgets, or the Services that you may use
    #[arg(long, conflicts_with_all = ["page", "selector", "user", "watch"])]
    mine: bool,
    /// Filter by labels: key=value, key!=value, key or !key, separated by commas
    #[arg(short = 'l', long, value_name = "LABELS")]
    selector: Option<Selector>,
    /// Print each change until you press Ctrl-C
    #[arg(short, long)]
    watch: bool,
}

impl Arguments {
    /// Whether the command runs until it is interrupted.
    pub fn watches(&self) -> bool {
        self.watch || self.noun.as_ref().is_some_and(Noun::watches)
    }

    /// The resources to print, if the flags apply to them.
    fn targets(&self) -> Result<Targets, UsageError> {
        let targets = self.words.targets()?;
        let kinds = targets.kinds();
        let is_owned =
            |kind: &&Kind| matches!(kind, Kind::Session | Kind::Credential | Kind::Device | Kind::Authenticator);
        if let (Some(_), Some(kind)) = (&self.user, kinds.iter().find(|kind| !is_owned(kind))) {
            return Err(UsageError(format!("--user does not apply to kind {kind}")));
        }
        if kinds.len() > 1 && (self.watch || self.page.is_some()) {
            return Err(UsageError("--watch and --page take a single kind".into()));
        }
        let list_flags = [
            ("--page", self.page.is_some()),
            ("--items-per-page", self.items_per_page > 0),
            ("--order-by-name", self.order_by_name),
            ("--order-reverse", self.order_reverse),
            ("--user", self.user.is_some()),
            ("--selector", self.selector.is_some()),
        ];
        let has_names = matches!(targets, Targets::Named(_)) && kinds != [Kind::ClusterConfig];
        match list_flags.iter().find(|(_, is_given)| *is_given && has_names) {
            Some((flag, _)) => Err(UsageError(format!("{flag} applies to a list; omit the name"))),
            None => Ok(targets),
        }
    }
}

/// Prints the resources. If one of several is missing or forbidden, the others are still printed.
///
/// # Errors
/// If a resource doesn't exist, or an [`rpc::Error`](crate::rpc::Error).
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    if let Some(noun) = &arguments.noun {
        return noun.print(cluster, Verb::Get).await;
    }
    let targets = arguments.targets()?;
    let view = View { out: arguments.out.clone(), no_headers: arguments.no_headers };
    let is_plain = arguments.page.is_none() && arguments.selector.is_none() && !arguments.watch;
    if let Some(names) = keys::own::names(&arguments.words, &targets).filter(|_| is_plain && arguments.user.is_none()) {
        let resources = async |cluster: &mut Cluster| resources(cluster, arguments, &targets).await;
        return keys::own::answer(cluster, &names, arguments.mine, &view, Verb::Get, resources).await;
    }
    match mine::Query::of(&arguments.words, &targets, Verb::Get, &view).filter(|_| is_plain) {
        Some(query) => {
            let resources = async |cluster: &mut Cluster| resources(cluster, arguments, &targets).await;
            mine::Query { options: list_options(arguments), ..query }.answer(cluster, arguments.mine, resources).await
        }
        None if arguments.mine => Err(mine::misuse()),
        None => Box::pin(resources(cluster, arguments, &targets)).await,
    }
}

async fn resources(cluster: &mut Cluster, arguments: &Arguments, targets: &Targets) -> anyhow::Result<()> {
    let kinds = targets.kinds();
    let site = Site::of(cluster, &kinds).await?;
    let form = Form { out: arguments.out.as_ref(), headers: !arguments.no_headers, site: &site };
    if arguments.watch {
        return watch::run(cluster, arguments, targets, &form).await;
    }
    if let Targets::Named(ids) = targets
        && let [(kind, name)] = ids.as_slice()
    {
        return Ok(output::result(&form.one(&names::find(cluster, *kind, name).await?)?)?);
    }
    let mut failures = Failures::default();
    let mut lists = Vec::new();
    for kind in kinds.iter().copied() {
        let page = match targets {
            Targets::Named(ids) => Page::of(names::find_all(cluster, kind, ids, &mut failures).await?),
            Targets::Kinds(_) => match list(cluster, arguments, kind).await {
                Err(error) if kinds.len() > 1 && pages::skips(kind, &error) => continue,
                Err(error) if kinds.len() > 1 && exit::of(&error) == Exit::Denied => {
                    failures.report(&error.context(kind));
                    continue;
                }
                // An older server lacks some of the kinds of `all`.
                Err(error) if kinds.len() > 1 && pages::code(&error) == Some(tonic::Code::Unimplemented) => continue,
                page => page?,
            },
        };
        lists.push((kind, page));
    }
    if failures.is_empty() || lists.iter().any(|(_, page)| !page.items.is_empty()) {
        output::result(&form.lists(&lists, kinds.len() > 1)?)?;
    }
    failures.finish("the output is incomplete")
}

/// The requested page, or all resources that match the selector.
async fn list(cluster: &mut Cluster, arguments: &Arguments, kind: Kind) -> anyhow::Result<Page> {
    let parent = if kind == Kind::Service { &arguments.words.namespace.name } else { &arguments.user };
    let reference = parent.clone().map(|name| ObjectReference { name, ..Default::default() });
    let common = list_options(arguments);
    let means_keys = arguments.words.means_keys();
    if let Some(page) = arguments.page {
        if means_keys {
            return Err(UsageError("--page doesn't apply to keys; list `credentials` instead".into()).into());
        }
        return pages::fetch(cluster, kind, CommonListOptions { page: page - 1, ..common }, reference).await;
    }
    let mut all = pages::all(cluster, kind, common, reference).await?;
    if means_keys || arguments.selector.is_some() {
        all.items.retain(|object| !(means_keys && keys::is_other_credential(object)));
        all.items.retain(|object| arguments.selector.as_ref().is_none_or(|selector| selector.matches(object)));
        all.meta.total_count = u32::try_from(all.items.len())?;
    }
    Ok(all)
}

fn list_options(arguments: &Arguments) -> CommonListOptions {
    CommonListOptions { items_per_page: arguments.items_per_page, order_by: order(arguments), ..Default::default() }
}

fn order(arguments: &Arguments) -> Option<OrderBy> {
    let r#type = match (arguments.order_by_name, arguments.order_reverse) {
        (true, _) => Type::Name,
        (false, true) => Type::CreatedAt,
        (false, false) => return None,
    };
    let mode = if arguments.order_reverse { Mode::Desc } else { Mode::Asc };
    Some(OrderBy { r#type: r#type.into(), mode: mode.into() })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        get: Arguments,
    }

    fn parse(line: &str) -> anyhow::Result<Arguments> {
        let arguments = Line::try_parse_from(["get"].into_iter().chain(line.split_whitespace()))?.get;
        arguments.targets()?;
        Ok(arguments)
    }

    #[test]
    fn the_reverse_of_no_order_is_newest_first() {
        let order = |line| order(&parse(line).unwrap()).map(|order| (order.r#type(), order.mode()));
        assert_eq!(order("svc"), None);
        assert_eq!(order("svc --order-by-name"), Some((Type::Name, Mode::Asc)));
        assert_eq!(order("svc --order-by-name --order-reverse"), Some((Type::Name, Mode::Desc)));
        assert_eq!(order("svc --order-reverse"), Some((Type::CreatedAt, Mode::Desc)));
    }

    #[test]
    fn filters_belong_to_kinds() {
        for line in ["svc --namespace prod", "svc -A", "sess --user ann", "cred,dev,authn --user ann"] {
            assert!(parse(line).is_ok(), "{line}");
        }
        assert!(parse("svc --user ann").is_err());
        assert!(parse("user --namespace prod").is_err());
    }

    #[test]
    fn contradictions_are_usage_errors() {
        for line in [
            "svc api --page 2",
            "svc --page 0",
            "svc -o toml",
            "svc -l",
            "svc -l Team=x",
            "svc --page 1 -l team=red",
            "svc api -l team=red",
            "svc/api -l team=red",
            "svc --page 1 --watch",
            "all --watch",
            "svc -A -n prod",
            "svc -o jsonpath=",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
