//! Reads which host of an egress Service a request is for. The header only chooses from the Service's list: its text is never
//! resolved, dialled or recorded.

use http::header;
use octelium_actors::router::Route;
use octelium_api::long_form::egress::HEADER;

use crate::exchange::Request;

/// Sets `request.egress`, unless the host isn't listed. [`Route::check_egress`] refuses such a request later.
#[inline]
pub(crate) fn choose(request: &mut Request, route: &Route) {
    if !route.egress.is_empty() {
        choose_listed(request, route);
    }
}

#[inline(never)]
fn choose_listed(request: &mut Request, route: &Route) {
    let headers = &mut request.headers;
    let listed = |name: &[u8]| route.egress.iter().find(|host| host.as_bytes().eq_ignore_ascii_case(name));
    let host =
        if headers.contains_key(HEADER) { headers.get_one(HEADER).and_then(listed) } else { route.egress.first() };
    headers.remove(HEADER);

    // Rules and plugins may read the header too.
    if let Some(host) = host {
        headers.remove(header::HOST);
        headers.try_append(&header::HOST, host.as_bytes());
    }
    request.egress = host.cloned();
}
