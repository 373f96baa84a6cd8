//! Lists resources page by page.

use octelium_api::{
    Kind, Object,
    meta::{CommonListOptions, ListResponseMeta, ObjectReference},
};
use tonic::Code;

use crate::{
    exit::{self, Exit},
    kinds::{self, Page},
    output, rpc,
    session::Cluster,
};

/// The last page. Pages are numbered from 0 on the wire.
pub const PAGE_MAX: u32 = 10_000;
/// The most resources on a page.
const ITEMS_PER_PAGE: u32 = 1_000;
/// How often a list is started again if the resources change meanwhile.
const ATTEMPTS: usize = 5;

/// A kind and its resources; `None` if the server doesn't have the kind yet.
pub type Listing = (Kind, Option<Vec<Object>>);

/// Fetches one page.
///
/// # Errors
/// An [`rpc::Error`].
pub(crate) async fn fetch(
    cluster: &mut Cluster,
    kind: Kind,
    common: CommonListOptions,
    reference: Option<ObjectReference>,
) -> anyhow::Result<Page> {
    cluster.core(async |core| kinds::list(core, kind, common, reference.clone()).await).await
}

/// Fetches all pages, consistent with one state of the cluster.
///
/// # Errors
/// An [`rpc::Error`], or that the resources change too fast.
pub(crate) async fn all(
    cluster: &mut Cluster,
    kind: Kind,
    common: CommonListOptions,
    reference: Option<ObjectReference>,
) -> anyhow::Result<Page> {
    for _ in 0..ATTEMPTS {
        if let Some(page) = at_once(cluster, kind, common, reference.as_ref()).await? {
            return Ok(page);
        }
    }
    Err(changing())
}

/// Fetches all resources of several kinds, consistent with one state of the cluster, in the server's order.
///
/// # Errors
/// An [`rpc::Error`], or that the resources change too fast.
pub(crate) async fn every(cluster: &mut Cluster, kinds: &[Kind], say: impl Fn(Kind)) -> anyhow::Result<Vec<Listing>> {
    for _ in 0..ATTEMPTS {
        if let Some(found) = every_at_once(cluster, kinds, &say).await? {
            return Ok(found);
        }
    }
    Err(changing())
}

fn changing() -> anyhow::Error {
    let message = "the resources kept changing while they were listed; try again, and behind a load balancer pass one node's `--address`";
    exit::Error::new(Exit::Conflict, message).into()
}

async fn every_at_once(
    cluster: &mut Cluster,
    kinds: &[Kind],
    say: &impl Fn(Kind),
) -> anyhow::Result<Option<Vec<Listing>>> {
    let mut common =
        CommonListOptions { items_per_page: ITEMS_PER_PAGE, keep_state: kinds.len() > 1, ..Default::default() };
    let mut found = Vec::new();
    let mut config = None;
    for kind in kinds.iter().copied() {
        say(kind);
        if kind == Kind::ClusterConfig {
            let object = match cluster.core(async |core| kinds::get(core, kind, "").await).await {
                // For a caller who sees only some resources, such as a team's, the lists leave out the others too.
                Err(error) if kinds.len() > 1 && reason(&error) == Some("FORBIDDEN") => continue,
                object => object?,
            };
            config = Some(object.resource_version().to_owned());
            found.push((kind, Some(vec![object])));
            continue;
        }
        match at_once(cluster, kind, common, None).await {
            Ok(None) => return Ok(None),
            Ok(Some(page)) => {
                // An incomplete list would make an incomplete export, and a prune that misses resources.
                anyhow::ensure!(!page.meta.has_more, "there are more resources of kind {kind} than can be listed");
                common.state = page.meta.state;
                found.push((kind, Some(page.items)));
            }
            Err(error) if code(&error) == Some(Code::Unimplemented) => found.push((kind, None)),
            Err(error) if kinds.len() > 1 && skips(kind, &error) => {}
            Err(error) => return Err(error),
        }
    }
    // The ClusterConfig is always read in its newest state. If it hasn't changed meanwhile, it is consistent with the lists.
    if let Some(version) = config.filter(|_| kinds.len() > 1) {
        let now = cluster.core(async |core| kinds::get(core, Kind::ClusterConfig, "").await).await?;
        if now.resource_version() != version {
            return Ok(None);
        }
    }
    Ok(Some(found))
}

/// Whether a list of several kinds goes on without this one, with a warning. Policies that name their methods may be older than the kind.
pub fn skips(kind: Kind, error: &anyhow::Error) -> bool {
    match (kind, code(error)) {
        (Kind::Budget | Kind::Notifier, Some(Code::PermissionDenied)) => {
            output::warning(&format!("{kind}s are left out, because you may not call List{kind}"));
            true
        }
        // An older cluster has none.
        (Kind::Notifier, Some(Code::Unimplemented)) => true,
        _ => false,
    }
}

/// Fetches all pages; `None` if they aren't consistent.
async fn at_once(
    cluster: &mut Cluster,
    kind: Kind,
    common: CommonListOptions,
    reference: Option<&ObjectReference>,
) -> anyhow::Result<Option<Page>> {
    let Some((all, pages)) = read(cluster, kind, common, reference).await? else { return Ok(None) };
    if all.meta.state > 0 || pages == 1 {
        return Ok(Some(all));
    }
    // An older server takes each page from its current state. If two passes are equal, the resources didn't change between them.
    let Some((again, _)) = read(cluster, kind, common, reference).await? else { return Ok(None) };
    let versions = |page: &Page| -> Vec<(String, String)> {
        page.items.iter().map(|object| (object.uid().to_owned(), object.resource_version().to_owned())).collect()
    };
    Ok((versions(&again) == versions(&all)).then_some(again))
}

/// Fetches all pages once. Returns the resources and the number of pages. `meta` has the state if all pages are from the same
/// one. `None` if the server no longer knows that state.
async fn read(
    cluster: &mut Cluster,
    kind: Kind,
    mut common: CommonListOptions,
    reference: Option<&ObjectReference>,
) -> anyhow::Result<Option<(Page, u32)>> {
    let mut items = Vec::new();
    let mut meta = ListResponseMeta::default();
    for page in 0..=PAGE_MAX {
        let next = match fetch(cluster, kind, CommonListOptions { page, ..common }, reference.cloned()).await {
            Ok(next) => next,
            Err(error) if code(&error) == Some(Code::Aborted) => return Ok(None),
            // The resources of this page were deleted meanwhile.
            Err(error) if page > 0 && code(&error) == Some(Code::NotFound) => return Ok(None),
            Err(error) => return Err(error),
        };
        if page == 0 {
            common.state = next.meta.state;
            meta.state = next.meta.state;
        } else if meta.state != next.meta.state {
            // During a rolling update, an older node may answer some of the pages.
            meta.state = 0;
        }
        items.extend(next.items);
        meta.has_more = next.meta.has_more;
        if !meta.has_more || page == PAGE_MAX {
            meta.total_count = u32::try_from(items.len())?;
            return Ok(Some((Page { items, meta }, page + 1)));
        }
    }
    Ok(None)
}

/// The gRPC code of a failed call.
pub fn code(error: &anyhow::Error) -> Option<Code> {
    error.downcast_ref::<rpc::Error>().map(rpc::Error::code)
}

fn reason(error: &anyhow::Error) -> Option<&str> {
    error.downcast_ref::<rpc::Error>()?.reason()
}
