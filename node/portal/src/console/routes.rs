//! Every page of the console.

use futures_util::future::BoxFuture;
use http::Method;

use super::{Console, Outcome};

pub struct Route {
    pub method: Method,
    pub path: &'static str,
    /// The path of the section in which the navigation shows it.
    pub section: &'static str,
    pub page: for<'a> fn(&'a Console) -> BoxFuture<'a, Outcome>,
    /// Whether its form may hold a document.
    pub is_large: bool,
}

macro_rules! routes {
    (@large) => { false };
    (@large large) => { true };
    ($($method:ident $path:literal in $section:literal => $($page:ident)::+ $(($size:ident))?,)*) => {
        // A static would have every page compiled again for the unit tests.
        const ALL: &[Route] = &[$(Route {
            method: Method::$method,
            path: $path,
            section: $section,
            page: |console| Box::pin(super::$($page)::+(console)),
            is_large: routes!(@large $($size)?),
        }),*];
    };
}

routes! {
    GET "/console" in "/console" => overview::show,
    GET "/console/services" in "/console/services" => services::show,
    GET "/console/traffic" in "/console/traffic" => traffic::show,
    GET "/console/call" in "/console/traffic" => call::show,
    GET "/console/tasks" in "/console/tasks" => tasks::show,
    POST "/console/tasks" in "/console/tasks" => tasks::act,
    GET "/console/why" in "/console/why" => why::show,
    GET "/console/models" in "/console/models" => models::show,
    GET "/console/spending" in "/console/spending" => spending::show,
    GET "/console/spending.csv" in "/console/spending" => spending::download,
    GET "/console/budgets" in "/console/spending" => budgets::show,
    GET "/console/teams" in "/console/teams" => profile::team::list,
    GET "/console/team" in "/console/teams" => profile::team::show,
    POST "/console/team" in "/console/teams" => profile::team::act,
    GET "/console/members" in "/console/teams" => profile::members::show,
    GET "/console/offboard" in "/console/people" => profile::offboard::show,
    GET "/console/person" in "/console/people" => profile::person::show,
    GET "/console/group" in "/console/people" => profile::group::show,
    GET "/console/key" in "/console/people" => profile::key::show,
    GET "/console/people" in "/console/people" => people::show,
    POST "/console/people" in "/console/people" => people::act,
    GET "/console/access" in "/console/access" => review::show,
    GET "/console/access.csv" in "/console/access" => review::download,
    GET "/console/resources" in "/console/resources" => resources::show,
    GET "/console/edit" in "/console/resources" => editor::show,
    POST "/console/edit" in "/console/resources" => editor::act (large),
    GET "/console/notifications" in "/console/notifications" => notifications::show,
    POST "/console/notifications" in "/console/notifications" => notifications::act,
    GET "/console/invite" in "/console/people" => forms::invite::answer,
    POST "/console/invite" in "/console/people" => forms::invite::answer,
    GET "/console/new-key" in "/console/people" => forms::key::create,
    POST "/console/new-key" in "/console/people" => forms::key::create,
    GET "/console/key-scope" in "/console/people" => forms::key::scope::change,
    POST "/console/key-scope" in "/console/people" => forms::key::scope::change,
    GET "/console/rotate-key" in "/console/people" => forms::key::rotate,
    POST "/console/rotate-key" in "/console/people" => forms::key::rotate,
    GET "/console/budget" in "/console/spending" => forms::budget::answer,
    POST "/console/budget" in "/console/spending" => forms::budget::answer,
    GET "/console/provider" in "/console/models" => forms::provider::answer,
    POST "/console/provider" in "/console/models" => forms::provider::answer,
    GET "/console/check-models" in "/console/models" => forms::checks::models,
    POST "/console/check-models" in "/console/models" => forms::checks::models,
    GET "/console/replace-secret" in "/console/resources" => forms::secret::replace,
    POST "/console/replace-secret" in "/console/resources" => forms::secret::replace,
    GET "/console/egress" in "/console/services" => forms::egress::answer,
    POST "/console/egress" in "/console/services" => forms::egress::answer (large),
    GET "/console/publish" in "/console/services" => forms::publish::answer,
    POST "/console/publish" in "/console/services" => forms::publish::answer (large),
    GET "/console/notifier" in "/console/notifications" => forms::notifier::answer,
    POST "/console/notifier" in "/console/notifications" => forms::notifier::answer,
    GET "/console/check-notifier" in "/console/notifications" => forms::checks::notifier,
    POST "/console/check-notifier" in "/console/notifications" => forms::checks::notifier,
    GET "/console/allow" in "/console/services" => forms::allow::answer,
    POST "/console/allow" in "/console/services" => forms::allow::answer,
    GET "/console/require" in "/console/services" => forms::require::answer,
    POST "/console/require" in "/console/services" => forms::require::answer,
    GET "/console/mcp" in "/console/services" => forms::mcp::answer,
    POST "/console/mcp" in "/console/services" => forms::mcp::answer,
    GET "/console/check-service" in "/console/services" => check_service::page,
    POST "/console/check-service" in "/console/services" => check_service::page,
    GET "/console/check-tools" in "/console/services" => forms::checks::tools,
    POST "/console/check-tools" in "/console/services" => forms::checks::tools,
    GET "/console/new-group" in "/console/people" => forms::group::create,
    POST "/console/new-group" in "/console/people" => forms::group::create,
    GET "/console/group-members" in "/console/people" => forms::group::members,
    POST "/console/group-members" in "/console/people" => forms::group::members,
    GET "/console/person-groups" in "/console/people" => forms::group::of_person,
    POST "/console/person-groups" in "/console/people" => forms::group::of_person,
    GET "/console/sign-on" in "/console/people" => forms::sign_on::answer,
    POST "/console/sign-on" in "/console/people" => forms::sign_on::answer,
    GET "/console/check-sign-on" in "/console/people" => forms::checks::sign_on,
    POST "/console/check-sign-on" in "/console/people" => forms::checks::sign_on,
    GET "/console/new-team" in "/console/teams" => forms::team::create,
    POST "/console/new-team" in "/console/teams" => forms::team::create,
    GET "/console/team-settings" in "/console/teams" => forms::team::settings,
    POST "/console/team-settings" in "/console/teams" => forms::team::settings,
    GET "/console/team-roles" in "/console/teams" => forms::team::roles,
    POST "/console/team-roles" in "/console/teams" => forms::team::roles,
    GET "/console/names" in "/console" => forms::picker::search,
    GET "/console/route" in "/console/services" => forms::parts::route,
    POST "/console/route" in "/console/services" => forms::parts::route,
    GET "/console/model" in "/console/models" => forms::parts::model,
    POST "/console/model" in "/console/models" => forms::parts::model,
    GET "/console/provider/edit" in "/console/models" => forms::parts::provider,
    POST "/console/provider/edit" in "/console/models" => forms::parts::provider,
    GET "/console/mcp/edit" in "/console/services" => forms::parts::server,
    POST "/console/mcp/edit" in "/console/services" => forms::parts::server,
    GET "/console/services/edit" in "/console/services" => forms::edit::answer,
    POST "/console/services/edit" in "/console/services" => forms::edit::answer (large),
    GET "/console/people/edit" in "/console/people" => forms::edit::answer,
    POST "/console/people/edit" in "/console/people" => forms::edit::answer,
    GET "/console/teams/edit" in "/console/teams" => forms::edit::answer,
    POST "/console/teams/edit" in "/console/teams" => forms::edit::answer,
    GET "/console/spending/edit" in "/console/spending" => forms::edit::answer,
    POST "/console/spending/edit" in "/console/spending" => forms::edit::answer,
    GET "/console/notifications/edit" in "/console/notifications" => forms::edit::answer,
    POST "/console/notifications/edit" in "/console/notifications" => forms::edit::answer,
    GET "/console/resources/edit" in "/console/resources" => forms::edit::answer,
    POST "/console/resources/edit" in "/console/resources" => forms::edit::answer (large),
    GET "/console/cluster" in "/console/cluster" => cluster::show,
    GET "/console/changes" in "/console/changes" => changes::show,
    GET "/console/rollback" in "/console/changes" => rollback::show,
    POST "/console/rollback" in "/console/changes" => rollback::act,
}

pub fn find(method: &Method, path: &str) -> Option<&'static Route> {
    ALL.iter().find(|route| route.method == *method && route.path == path)
}
