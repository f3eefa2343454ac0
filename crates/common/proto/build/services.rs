//! Generates a trait, a server and a client for each service. The shared code is in `src/grpc.rs`.

use prost_build::{Method, Service, ServiceGenerator};

use crate::calls::{self, Messages};

/// The services that Pontoon has. The others have a trait and a client, but no server: that would
/// cost everybody the time to compile it.
const SERVED: [&str; 24] = [
    "backup.Backup",
    "cdcpb.ChangeData",
    "deadlock.Deadlock",
    "debugpb.Debug",
    "diagnosticspb.Diagnostics",
    "etcdserverpb.Auth",
    "etcdserverpb.Cluster",
    "etcdserverpb.KV",
    "etcdserverpb.Lease",
    "etcdserverpb.Maintenance",
    "etcdserverpb.Watch",
    "import_sstpb.ImportSST",
    "keyspacepb.Keyspace",
    "logbackup.LogBackup",
    "meta_storagepb.MetaStorage",
    "pdpb.PD",
    "pontoonpb.Access",
    "pontoonpb.Backups",
    "pontoonpb.EtcdBundles",
    "resource_manager.ResourceManager",
    "resource_usage_agent.ResourceMeteringPubSub",
    "tikvpb.Tikv",
    "v3electionpb.Election",
    "v3lockpb.Lock",
];

/// Writes the services of a package below its messages.
pub struct Services {
    /// The messages of all packages.
    pub messages: Messages,
}

impl ServiceGenerator for Services {
    fn generate(&mut self, service: Service, text: &mut String) {
        text.push_str(&client(&service));
        text.push_str(&server(&service));
        if service.name == calls::SERVICE {
            text.push_str(&calls::module(&service, &self.messages));
        }
    }
}

fn client(service: &Service) -> String {
    let name = &service.name;
    let full_name = full_name(service);
    let module = snake_case(&service.name);
    let methods = lines(&service.methods, |method| client_method(&full_name, method));
    format!(
        r#"
/// The client of `{full_name}`.
pub mod {module}_client {{
    #![allow(unused_imports)]
    use tonic::transport::Channel;
    use tonic::{{IntoRequest, IntoStreamingRequest, Response, Status, Streaming}};

    use super::{module}_server::{name};
    use crate::grpc::Client;

    /// Calls the service over a `T`.
    pub type {name}Client<T> = Client<dyn {name}, T>;

    impl {name}Client<Channel> {{
        {methods}
    }}
}}
"#
    )
}

fn client_method(service: &str, method: &Method) -> String {
    let comment = comment(method);
    let shape = shape(method);
    let name = &method.name;
    let request = from_service_module(&method.input_type);
    let reply = from_service_module(&method.output_type);
    let (request, into) = match method.client_streaming {
        true => (format!("IntoStreamingRequest<Message = {request}>"), "into_streaming_request"),
        false => (format!("IntoRequest<{request}>"), "into_request"),
    };
    let reply = if method.server_streaming { format!("Streaming<{reply}>") } else { reply };
    let path = format!("/{service}/{}", method.proto_name);
    format!(
        r#"
{comment}
        pub async fn {name}(
            &mut self,
            request: impl {request},
        ) -> Result<Response<{reply}>, Status> {{
            self.{shape}("{path}", request.{into}()).await
        }}
"#
    )
}

fn server(service: &Service) -> String {
    let name = &service.name;
    let full_name = full_name(service);
    let module = snake_case(&service.name);
    let mut comment = String::new();
    service.comments.append_with_indent(1, &mut comment);
    let signatures = lines(&service.methods, signature);
    let server = match SERVED.contains(&full_name.as_str()) {
        true => dispatch(service, &full_name),
        false => String::new(),
    };
    format!(
        r#"
/// The server of `{full_name}`.
pub mod {module}_server {{
    #![allow(unused_imports, unused_variables)]
    use std::sync::Arc;

    use tonic::codegen::{{BoxStream, async_trait}};
    use tonic::{{Request, Response, Status, Streaming}};

    use crate::grpc::{{Answer, Call, Serve, Server}};

    /// The name in the paths of the calls.
    pub const SERVICE_NAME: &str = "{full_name}";

{comment}
    ///
    /// A call that an implementation leaves out answers UNIMPLEMENTED.
    #[async_trait]
    pub trait {name}: Send + Sync + 'static {{
        {signatures}
    }}

    {server}
}}
"#
    )
}

/// The method of the trait.
fn signature(method: &Method) -> String {
    let comment = comment(method);
    let name = &method.name;
    let request = from_service_module(&method.input_type);
    let reply = from_service_module(&method.output_type);
    let request = if method.client_streaming { format!("Streaming<{request}>") } else { request };
    let reply = if method.server_streaming { format!("BoxStream<{reply}>") } else { reply };
    format!(
        r#"
{comment}
        async fn {name}(
            &self,
            request: Request<{request}>,
        ) -> Result<Response<{reply}>, Status> {{
            Err(Status::unimplemented(""))
        }}
"#
    )
}

/// The server for implementations of the trait, with the table of the calls.
fn dispatch(service: &Service, full_name: &str) -> String {
    let name = &service.name;
    let calls = lines(&service.methods, |method| {
        let shape = shape(method);
        let path = &method.proto_name;
        let method = format!("|service, request| service.{}(request)", method.name);
        format!("\"/{full_name}/{path}\" => call.{shape}(self, {method}),")
    });
    format!(
        r#"
    /// Serves a [`{name}`].
    pub type {name}Server<T> = Server<dyn {name}, T>;

    impl<T: {name}> {name}Server<T> {{
        /// Serves `service` with the limits of [`Server`].
        pub fn new(service: T) -> Self {{
            Self::from_arc(Arc::new(service))
        }}

        /// As [`new`](Self::new), for a service that others call too.
        pub fn from_arc(service: Arc<T>) -> Self {{
            Self::of(service)
        }}
    }}

    impl Serve for dyn {name} {{
        const NAME: &'static str = SERVICE_NAME;

        fn serve(self: Arc<Self>, call: Call) -> Answer {{
            match call.path() {{
                {calls}
                _ => call.unknown(),
            }}
        }}
    }}
"#
    )
}

fn full_name(service: &Service) -> String {
    format!("{}.{}", service.package, service.proto_name)
}

fn comment(method: &Method) -> String {
    let mut comment = String::new();
    method.comments.append_with_indent(2, &mut comment);
    comment
}

/// The name of the methods in `src/grpc` that make and answer a call of this shape.
fn shape(method: &Method) -> &'static str {
    match (method.client_streaming, method.server_streaming) {
        (false, false) => "unary",
        (false, true) => "streams_replies",
        (true, false) => "streams_requests",
        (true, true) => "streams_both",
    }
}

/// The texts of the items, each followed by a newline.
pub fn lines<T>(items: &[T], text: impl Fn(&T) -> String) -> String {
    items.iter().map(|item| text(item) + "\n").collect()
}

/// The path to a message, which prost gives from the module of the package.
pub fn from_service_module(path: &str) -> String {
    match path.strip_prefix("super::") {
        Some(path) => format!("crate::{path}"),
        // A message that is not generated.
        None if path.starts_with("crate::") => path.to_owned(),
        None => format!("super::{path}"),
    }
}

fn snake_case(name: &str) -> String {
    let mut text = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.extend(letter.to_lowercase());
    }
    text
}
