//! What the stages of a request share once its Service is known.

use std::{rc::Rc, sync::Arc};

use octelium_actors::router::{Route, Routes};

use crate::Proxy;

/// Work that outlasts the request clones the parts.
#[derive(Clone, Copy)]
pub(crate) struct RouteContext<'a> {
    pub proxy: &'a Rc<Proxy>,
    pub route: &'a Arc<Route>,
    /// The view that `route` is from.
    pub routes: &'a Arc<Routes>,
}
