//! Which parts of `ctx` a rule may read.

use std::ops::{BitOr, BitOrAssign};

macro_rules! reads {
    ($($(#[$doc:meta])* $field:ident),* $(,)?) => {
        /// The parts of `ctx` that may be read, maybe too many but never too few. A body must be buffered before the decision if
        /// [`Reads::body`] or [`Reads::body_map`] is set.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
        pub struct Reads { $($(#[$doc])* pub $field: bool),* }

        impl BitOr for Reads {
            type Output = Self;
            fn bitor(self, other: Self) -> Self {
                Self { $($field: self.$field | other.$field),* }
            }
        }

        impl Reads {
            /// Everything.
            pub const ALL: Self = Self { $($field: true),* };
        }
    };
}

reads! {
    /// Anything of `ctx.request`.
    request,
    /// Any header.
    headers,
    /// The query.
    query,
    /// The body as bytes.
    body,
    /// The body as a JSON object.
    body_map,
    /// The texts of a request to a model.
    texts,
    /// A selector restricts models, so the result may depend on the target that serves a call.
    models,
    /// A selector lists tools, so their servers' lists are worth noting.
    tools,
    /// The arguments of an MCP request.
    arguments,
    /// The annotations of an MCP tool.
    annotations,
    /// `ctx.request.openapi`.
    operation,
    /// Whether the request is a fetch of git, by its head. The gateway must then check that its body is one, and parse
    /// the body of a batch request of Git LFS.
    git_fetch,
    /// `ctx.session`.
    session,
    /// `ctx.session.status.task`.
    task,
    /// `ctx.session.status.marks`. A [`Policy`](crate::Policy) has [`Reads::mark_rules`] in its place.
    marks,
    /// A policy sets or reads marks, though maybe not for [each request](crate::depends_on_marks).
    mark_rules,
    /// `ctx.user`.
    user,
    /// `ctx.groups` or `ctx.teams`.
    groups,
    /// `ctx.device`.
    device,
    /// `ctx.claims`.
    claims,
    /// `ctx.service`.
    service,
    /// `ctx.namespace`.
    namespace,
    /// `ctx.upstream`.
    upstream,
    /// `ctx.api`.
    api,
    /// The time.
    now,
    /// [`Context::with_shadows`](crate::Context::with_shadows): there are shadow rules. What they read isn't listed.
    shadows,
}

impl BitOrAssign for Reads {
    fn bitor_assign(&mut self, other: Self) {
        *self = *self | other;
    }
}
