//! `auth can-i`: asks what the cluster would decide about a resource.

use anyhow::Context;
use octelium_api::{
    Kind,
    control::{
        ListPermissionsRequest, list_permissions_request::Question, list_permissions_response::OwnView,
        permission::Answer,
    },
};

use crate::{
    exit::Differences,
    kinds,
    output::{self, plain},
    session::Cluster,
    targets::Namespace,
};

const ANSWERS: &str = "\
It prints `yes`, `no`, or `sometimes` if that depends on the resource's name or content. Only `yes` exits with 0.";

/// The question.
#[derive(Debug, clap::Args)]
#[command(after_help = ANSWERS)]
pub struct Arguments {
    /// What to do
    #[arg(value_parser = ["get", "list", "create", "update", "delete"])]
    verb: String,
    /// The kind of the resource
    #[arg(value_parser = kinds::parse)]
    kind: Kind,
    /// Its name. Default: any
    name: Option<String>,
    #[command(flatten)]
    namespace: Namespace,
    /// Ask for this User, without the Policies that only its Credentials have
    #[arg(long = "as", value_name = "USER")]
    user: Option<String>,
}

/// Prints the answer.
///
/// # Errors
/// [`Differences`] unless it is yes; if the server refuses the question.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let name = match &arguments.name {
        Some(name) if arguments.kind == Kind::Service => arguments.namespace.service(name)?,
        name => name.clone().unwrap_or_default(),
    };
    let request = ListPermissionsRequest {
        questions: vec![Question { verb: arguments.verb.clone(), kind: arguments.kind.name().to_owned(), name }],
        user: arguments.user.clone().unwrap_or_default(),
        skip_latest: false,
    };
    let response = cluster.control(async |control| control.list_permissions(request.clone()).await).await?;
    let permission = response.permissions.first().context("the response lacks the answer")?;
    output::result(&format!("{}\n", permission.answer().as_str_name().to_ascii_lowercase()))?;
    output::note(&plain(&permission.reason));
    if let Some(note) = own_view(arguments, response.own_view()).filter(|_| permission.answer() != Answer::Yes) {
        output::note(note);
    }
    if permission.answer() == Answer::Yes { Ok(()) } else { Err(Differences.into()) }
}

/// The answer is about resources as manifests have them. This tells what the caller sees of that kind all the same.
fn own_view(arguments: &Arguments, view: OwnView) -> Option<&'static str> {
    if arguments.user.is_some() || !matches!(arguments.verb.as_str(), "get" | "list") {
        return None;
    }
    Some(match (arguments.kind, view) {
        (Kind::Budget, OwnView::User | OwnView::Key) => "`octeliumctl get budgets --mine` shows what you have left",
        (Kind::Credential, OwnView::User) => "`octeliumctl get keys --mine` shows your own keys",
        (Kind::Service, OwnView::User) => "`octeliumctl get services --mine` shows those that you may use",
        _ => return None,
    })
}
