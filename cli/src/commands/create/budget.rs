//! `create budget`.

use clap::ArgGroup;
use octelium_api::{
    control::Change,
    core::{
        Budget,
        budget::{
            Spec,
            spec::{For, r#for::Type},
        },
    },
};

use super::{
    change::{self, Options},
    named,
};
use crate::{UsageError, budgets, names, session::Cluster};

/// The Budget to create.
#[derive(Debug, clap::Args)]
#[command(after_help = "Without --group, --user, --key or --team, the Budget is for everyone.")]
#[command(group(ArgGroup::new("limit").required(true).multiple(true).args(["total", "per_user", "per_end_user"])))]
#[command(group(ArgGroup::new("subject").args(["group", "user", "key", "team"])))]
pub struct Arguments {
    /// The name of the Budget
    name: String,
    /// What all may spend together, in US dollars for a day, week or month, such as 2000/month
    #[arg(long, value_parser = budgets::parse, value_name = "AMOUNT/PERIOD")]
    total: Option<Spec>,
    /// What each User may spend
    #[arg(long, value_parser = budgets::parse, value_name = "AMOUNT/PERIOD")]
    per_user: Option<Spec>,
    /// What each end user of an application may spend
    #[arg(long, value_parser = budgets::parse, value_name = "AMOUNT/PERIOD")]
    per_end_user: Option<Spec>,
    /// Limit this Group
    #[arg(long)]
    group: Option<String>,
    /// Limit this User, by name or address
    #[arg(long)]
    user: Option<String>,
    /// Limit this key. The Budget is deleted with it
    #[arg(long)]
    key: Option<String>,
    /// Limit this team
    #[arg(long)]
    team: Option<String>,
    /// Count only this model, whose name may end with `*`. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',')]
    model: Vec<String>,
    /// Count only this Service. Repeatable, or separated by commas
    #[arg(long, value_delimiter = ',')]
    service: Vec<String>,
    /// Make it a hard limit, which reserves the worst-case cost of each request
    #[arg(long)]
    ceiling: bool,
    /// End its periods at midnight in this time zone, such as Europe/Berlin. Default: UTC
    #[arg(long)]
    zone: Option<String>,
    #[command(flatten)]
    options: Options,
}

/// Creates the Budget.
///
/// # Errors
/// If its limits have different periods, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let limits = [&arguments.total, &arguments.per_user, &arguments.per_end_user];
    let mut periods = limits.into_iter().flatten().map(|limit| limit.every);
    let every = periods.next().unwrap_or_default();
    if periods.any(|other| other != every) {
        return Err(UsageError("the limits of a Budget have one period; create a Budget for each period".into()).into());
    }
    let [total, per_user, per_end_user] = limits.map(|limit| limit.clone().unwrap_or_default().total);
    let subject = match arguments {
        Arguments { group: Some(group), .. } => Some(Type::Group(group.clone())),
        Arguments { user: Some(user), .. } => Some(Type::User(names::user(cluster, user).await?)),
        Arguments { key: Some(key), .. } => Some(Type::Key(key.clone())),
        Arguments { team, .. } => team.clone().map(Type::Team),
    };
    let spec = Spec {
        every,
        total,
        per_user,
        per_end_user,
        models: arguments.model.clone(),
        services: arguments.service.clone(),
        is_ceiling: arguments.ceiling,
        zone: arguments.zone.clone().unwrap_or_default(),
        ..Spec::default()
    };
    arguments.options.commit(cluster, vec![create(&arguments.name, subject, spec)]).await
}

/// The change that creates a Budget with these limits. That of a key is deleted with the key.
pub fn create(name: &str, subject: Option<Type>, limits: Spec) -> Change {
    let auto_delete = matches!(subject, Some(Type::Key(_)));
    let spec = Spec { r#for: subject.map(|subject| For { r#type: Some(subject) }), auto_delete, ..limits };
    change::put(None, &Budget { metadata: Some(named(name)), spec: Some(spec), ..Budget::default() }.into())
}
