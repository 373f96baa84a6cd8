//! Writes each service's server and client, as thin typed methods around `octelium_api::rpc`.

use prost_build::{Comments, Method, Service, ServiceGenerator};

pub struct Servers;

impl ServiceGenerator for Servers {
    fn generate(&mut self, service: Service, out: &mut String) {
        let Service { name, package, proto_name, .. } = &service;
        let module = module(&service);
        let docs = docs(&service.comments);
        let methods: String = service.methods.iter().map(server_method).collect();
        let arm = |method: &Method| {
            let path = path(&service, method);
            format!(
                "{path:?} => incoming.{}(self, |service, request| service.{}(request)),",
                shape(method),
                method.name
            )
        };
        let arms: String = service.methods.iter().map(arm).collect();

        *out += &format!(
            r#"pub mod {module}_server {{
                use crate::rpc::{{ResponseFuture, server}};
                {docs} pub trait {name}: Send + Sync + 'static {{ {methods} }}
                pub type {name}Server = server::Server<dyn {name}>;
                impl server::Dispatch for dyn {name} {{
                    const NAME: &'static str = "{package}.{proto_name}";
                    fn dispatch(self: std::sync::Arc<Self>, incoming: server::Incoming) -> server::HttpFuture {{
                        match incoming.path() {{ {arms} _ => server::unknown_method() }}
                    }}
                }}
            }}"#
        );
    }
}

/// The lifetimes are those that `#[async_trait]` gives an implementation.
fn server_method(method: &Method) -> String {
    let name = &method.name;
    let docs = docs(&method.comments);
    let input = wrap_if(method.client_streaming, "tonic::Streaming", &format!("super::{}", method.input_type));
    let output =
        wrap_if(method.server_streaming, "tonic::codegen::BoxStream", &format!("super::{}", method.output_type));

    format!(
        "{docs} fn {name}<'s: 'f, 'f>(&'s self, _: tonic::Request<{input}>) -> ResponseFuture<'f, {output}> {{
            server::unimplemented()
        }}"
    )
}

pub struct Clients;

impl ServiceGenerator for Clients {
    fn generate(&mut self, service: Service, out: &mut String) {
        let name = &service.name;
        let module = module(&service);
        let docs = docs(&service.comments);
        let methods: String = service.methods.iter().map(|method| client_method(&service, method)).collect();

        *out += &format!(
            "pub mod {module}_client {{
                use tonic::{{client::Grpc, codegen::InterceptedService}};
                use crate::rpc::{{ResponseFuture, client}};
                {docs} #[derive(Debug, Clone)] pub struct {name}Client<T>(Grpc<T>);
                impl<T: client::Transport> {name}Client<T> {{
                    pub fn new(transport: T) -> Self {{ Self(Grpc::new(transport)) }}
                    pub fn with_interceptor<F>(transport: T, interceptor: F) -> {name}Client<InterceptedService<T, F>> {{
                        {name}Client(Grpc::new(InterceptedService::new(transport, interceptor)))
                    }}
                    /// Sets the size of the largest response that is read, which is 4 MiB by default.
                    #[must_use]
                    pub fn max_decoding_message_size(self, bytes: usize) -> Self {{ Self(self.0.max_decoding_message_size(bytes)) }}
                    {methods}
                }}
            }}"
        );
    }
}

fn client_method(service: &Service, method: &Method) -> String {
    let Method { name, input_type: input, .. } = method;
    let docs = docs(&method.comments);
    let path = path(service, method);
    let shape = shape(method);
    let output = wrap_if(method.server_streaming, "tonic::Streaming", &method.output_type);

    if !method.client_streaming && !method.server_streaming {
        // The inner function isn't generic, so it is compiled here, and not in each crate that calls it.
        return format!(
            "{docs} pub fn {name}(&mut self, request: impl tonic::IntoRequest<{input}>) -> ResponseFuture<'_, {output}> {{
                fn call(grpc: &mut dyn client::Unary, request: tonic::Request<{input}>) -> ResponseFuture<'_, {output}> {{
                    client::decode(grpc.call({path:?}, client::encode(request)))
                }}
                call(&mut self.0, request.into_request())
            }}"
        );
    }

    let (bound, conversion) = match method.client_streaming {
        true => (format!("IntoStreamingRequest<Message = {input}>"), "into_streaming_request"),
        false => (format!("IntoRequest<{input}>"), "into_request"),
    };
    format!(
        "{docs} pub async fn {name}(&mut self, request: impl tonic::{bound}) -> Result<tonic::Response<{output}>, tonic::Status> {{
            client::ready(&mut self.0).await?;
            let path = tonic::codegen::http::uri::PathAndQuery::from_static({path:?});
            self.0.{shape}(request.{conversion}(), path, tonic_prost::ProstCodec::default()).await
        }}"
    )
}

/// Tonic's name for this kind of method.
fn shape(method: &Method) -> &'static str {
    match (method.client_streaming, method.server_streaming) {
        (false, false) => "unary",
        (false, true) => "server_streaming",
        (true, false) => "client_streaming",
        (true, true) => "streaming",
    }
}

fn wrap_if(is_stream: bool, stream: &str, message: &str) -> String {
    if is_stream { format!("{stream}<{message}>") } else { message.to_owned() }
}

fn path(service: &Service, method: &Method) -> String {
    format!("/{}.{}/{}", service.package, service.proto_name, method.proto_name)
}

fn module(service: &Service) -> String {
    service.name.replace("Service", "_service").to_lowercase()
}

fn docs(comments: &Comments) -> String {
    let mut text = String::new();
    comments.append_with_indent(0, &mut text);
    text
}
