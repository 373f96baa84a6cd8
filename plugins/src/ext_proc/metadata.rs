//! `ctx` as the metadata of each message.

use std::{cell::RefCell, sync::Arc};

use hashbrown::HashMap;
use octelium_policy::{Context, Request, Value};

use super::encode::Encoder;

/// Encoded resources that one worker keeps. Beyond this it starts anew.
const KEPT_BYTES_MAX: usize = 2 << 20;

thread_local! {
    static RESOURCES: RefCell<Resources> = RefCell::default();
}

/// The field `metadata_context`.
pub fn encode(context: &Context<'_>) -> Vec<u8> {
    let Context { request, session, user, groups, device, claims, service, namespace, .. } = *context;
    let subjects = [
        ("session", session),
        ("user", user),
        ("groups", groups),
        ("device", device),
        ("claims", claims.filter(|claims| matches!(claims.value(), Value::Map(map) if !map.is_empty()))),
        ("service", service),
        ("namespace", namespace),
    ];
    let mut out = Encoder(Vec::with_capacity(4 << 10));
    out.metadata("ctx", |out| {
        if let Some(request) = request {
            out.struct_member("request", |out| request_members(request, out));
        }
        for (name, subject) in subjects {
            if let Some(subject) = subject {
                out.member(name, |out| {
                    RESOURCES.with_borrow_mut(|resources| resources.write(context.value_of(subject), out))
                });
            }
        }
    });
    out.0
}

fn request_members(request: &dyn Request, out: &mut Encoder) {
    out.text_member("ip", request.ip());
    let Some(grpc) = request.grpc() else { return http_member(request, out) };
    out.struct_member("grpc", |out| {
        out.text_member("service", grpc.service);
        out.text_member("serviceFullName", grpc.service_full_name);
        out.text_member("method", grpc.method);
        out.text_member("package", grpc.package);
        http_member(request, out);
    });
}

/// The body is left out: it would be repeated with each chunk, and a caller could nest it deeper than processors can decode.
fn http_member(request: &dyn Request, out: &mut Encoder) {
    out.struct_member("http", |out| {
        out.text_member("method", request.method());
        out.text_member("path", request.path());
        out.text_member("uri", request.uri());
        out.text_member("host", request.host());
        out.text_member("scheme", request.scheme());
        out.text_member("protocol", request.protocol());
        if request.size() >= 0 {
            out.value_member("size", &Value::Int(request.size()));
        }
        out.value_member("headers", request.headers());
        out.value_member("queryParams", request.query_params());
    });
}

/// Encoded resources by the address of their value. Each version of a resource has a value of its own, and an entry holds on to it, so that no
/// other gets its address.
#[derive(Default)]
struct Resources {
    encoded: HashMap<*const (), (Value, Box<[u8]>)>,
    bytes: usize,
}

impl Resources {
    fn write(&mut self, value: &Value, out: &mut Encoder) {
        let address = match value {
            Value::Map(map) => Arc::as_ptr(map).cast(),
            Value::List(items) if !items.is_empty() => Arc::as_ptr(items).cast(),
            _ => return out.value(value),
        };
        if let Some((_, encoded)) = self.encoded.get(&address) {
            return out.0.extend_from_slice(encoded);
        }
        let start = out.0.len();
        out.value(value);
        if self.bytes > KEPT_BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += out.0.len() - start;
        self.encoded.insert(address, (value.clone(), out.0[start..].into()));
    }
}
