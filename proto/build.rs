//! Compiles the `.proto` files with protox, so that no `protoc` is needed, and generates the lists of RPCs from them.

use std::error::Error;
use std::fmt::Write;
use std::fs;
use std::path::PathBuf;

use heck::{ToSnakeCase, ToUpperCamelCase};
use protox::prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, Value};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Messages that are newer than version 0.1.0. The older ones can be written as struct literals.
const NON_EXHAUSTIVE: &[&str] = &[
    "BmcOperation",
    "Alert",
    "RolloutTurn",
    "SetNodeAlertRequest",
    "RevealNodePasswordRequest",
    "NodePassword",
    "RecoverNodePasswordRequest",
    "CountNodesRequest",
    "CountNodesResponse",
    "NodeCount",
    "AddressRange",
    "ReplaceAllocationRequest",
    "ReplaceAllocationResponse",
    "TaskSpan",
    "BmcSystem",
    "HandOverNodesRequest",
    "HandOverNodesResponse",
    "HandedOverNode",
    "KeyLimit",
    "LoadKernelTask",
    "LoadKernelReport",
    "RolloutNodeRequest",
    "SelectNodesRequest",
    "SelectNodesResponse",
    "SelectedNode",
    "CompareDeploymentRequest",
    "DeploymentComparison",
    "CompareSecretsRequest",
    "CompareSecretsResponse",
    "PlaybookAccessTask",
    "PlaybookAccessReport",
    "Diagnosis",
    "Finding",
    "FindRootDeviceReport",
    "FindRootDeviceTask",
    "GetDiagnosisRequest",
    "EnrolledMachine",
    "EnrollMachinesRequest",
    "EnrollMachinesResponse",
    "ProbeBmcRequest",
    "ProbeBmcResponse",
    "GetVersionsRequest",
    "ProcessVersion",
    "RotateSecretsRequest",
    "RotateSecretsResponse",
    "AcceptMachineRequest",
    "IdentifyRequest",
    "InstalledSystem",
    "IdentifyResponse",
    "NodeProbe",
    "ProbeObservedNodesRequest",
    "ProbeObservedNodesResponse",
    "ListHoldsRequest",
    "ReleaseHoldsRequest",
    "Holds",
    "Hold",
    "NodeOrder",
    "GetSiteSettingsRequest",
    "UpdateSiteSettingsRequest",
    "SiteSettings",
    "OrderPreview",
    "DiskFate",
    "DiskHistory",
    "SurveyDisksTask",
    "SurveyedDisk",
    "Versions",
    "SiteSetting",
    "SourceAccess",
    "DiskSpace",
    "Clock",
    "GetClockRequest",
    "BeginUploadRequest",
    "BeginUploadResponse",
    "EndUploadRequest",
    "UploadPieceRequest",
    "EndUploadResponse",
];

/// The files of which all messages are newer than version 0.1.0.
const NON_EXHAUSTIVE_FILES: &[&str] = &[
    "bessemer/v1/site.proto",
    "bessemer/v1/survey.proto",
    "bessemer/v1/erasure.proto",
    "bessemer/v1/firmware.proto",
    "bessemer/v1/image_maintenance.proto",
    "bessemer/v1/image_relay.proto",
    "bessemer/v1/logs.proto",
    "bessemer/v1/network.proto",
    "bessemer/v1/node_watch.proto",
    "bessemer/v1/operation.proto",
];

fn main() -> Result<()> {
    let root = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?);
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    println!("cargo:rerun-if-changed=bessemer");
    let mut files = Vec::new();
    for directory in ["bessemer/v1", "bessemer/raft/v1"] {
        for entry in fs::read_dir(root.join(directory))? {
            files.push(entry?.path());
        }
    }
    files.retain(|file| file.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    let mut compiler = protox::Compiler::new([&root])?;
    compiler.include_source_info(true).include_imports(true).open_files(files)?;
    let (descriptors, pool) = (compiler.file_descriptor_set(), compiler.descriptor_pool());
    fs::write(out.join("descriptors.bin"), prost::Message::encode_to_vec(&descriptors))?;
    fs::write(
        out.join("rpcs.rs"),
        [
            permissions(&pool)?,
            slow_methods(&pool),
            mutations(&pool)?,
            member_paths(&pool)?,
            member_api(&pool)?,
        ]
        .concat(),
    )?;
    let mut config = tonic_prost_build::Config::new();
    // Descriptors are looked up by a message's full name.
    config.enable_type_names();
    config.boxed(".bessemer.v1.NodeStatus.operation");
    config.boxed(".bessemer.v1.NodeStatus.system");
    config.enum_attribute(".bessemer.v1.NodeOrder.action", "#[non_exhaustive]");
    for message in NON_EXHAUSTIVE {
        config.message_attribute(format!(".bessemer.v1.{message}"), "#[non_exhaustive]");
    }
    for message in pool.all_messages() {
        if NON_EXHAUSTIVE_FILES.contains(&message.parent_file().name()) {
            config.message_attribute(format!(".{}", message.full_name()), "#[non_exhaustive]");
        }
    }
    tonic_prost_build::configure()
        // Ordered, so that a retry has the same bytes and therefore the same fingerprint.
        .btree_map(".bessemer.v1.DeploymentSpec")
        .btree_map(".bessemer.v1.NodeSpec")
        .btree_map(".bessemer.v1.UpdateSiteSettingsRequest")
        .btree_map(".bessemer.v1.HostStatus")
        .btree_map(".bessemer.v1.StageImageRequest")
        .bytes(".bessemer.raft.v1")
        .bytes(".bessemer.v1.ShareUpdate")
        .bytes(".bessemer.v1.Event")
        .bytes(".bessemer.v1.BackupResponse")
        .compile_fds_with_config(descriptors, config)?;
    for package in ["bessemer.v1.rs", "bessemer.raft.v1.rs"] {
        let file = out.join(package);
        fs::write(&file, with_default_methods(&fs::read_to_string(&file)?)?)?;
    }
    Ok(())
}

/// Gives every method of a server trait a body that responds with `UNIMPLEMENTED`, so that a new
/// RPC does not break existing implementations. tonic's `generate_default_stubs` would also remove
/// the associated stream types, which those implementations define.
fn with_default_methods(code: &str) -> Result<String> {
    // Only trait methods are `async` without `pub`.
    const METHOD: &str = "\n        async fn ";
    let mut parts = code.split(METHOD);
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (signature, rest) = part.split_once(';').ok_or("a trait method has no end")?;
        let (name, _) = signature.split_once('(').ok_or("a trait method has no parameters")?;
        write!(
            result,
            r#"{METHOD}{signature} {{
            drop(request);
            Err(tonic::Status::unimplemented("{name} is not implemented"))
        }}{rest}"#
        )?;
    }
    Ok(result)
}

/// An option of `options.proto`, if it is set.
fn option(pool: &DescriptorPool, options: &DynamicMessage, name: &str) -> Option<Value> {
    let extension = pool.get_extension_by_name(&format!("bessemer.v1.{name}"))?;
    options.has_extension(&extension).then(|| options.get_extension(&extension).into_owned())
}

fn methods(pool: &DescriptorPool) -> Vec<MethodDescriptor> {
    pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()).collect()
}

fn permissions(pool: &DescriptorPool) -> Result<String> {
    let values = pool.get_enum_by_name("bessemer.v1.Permission").ok_or("no enum Permission")?;
    let mut rows = String::new();
    for method in methods(pool) {
        let name = format!("{}/{}", method.parent_service().full_name(), method.name());
        let value = option(pool, &method.options(), "permission")
            .and_then(|value| values.get_value(value.as_enum_number()?))
            .ok_or_else(|| format!("{name} needs `option (permission)`; see options.proto"))?;
        let variant = value.name().trim_start_matches("PERMISSION_").to_upper_camel_case();
        writeln!(rows, "({name:?}, v1::Permission::{variant}),")?;
    }
    Ok(format!(
        "/// Every RPC, as `package.Service/Method`, with its permission.
        pub const PERMISSIONS: &[(&str, v1::Permission)] = &[{rows}];"
    ))
}

fn slow_methods(pool: &DescriptorPool) -> String {
    let slow = methods(pool).into_iter().filter(|it| option(pool, &it.options(), "slow").is_some());
    let names: Vec<_> = slow.map(|method| method.name().to_snake_case()).collect();
    format!(
        "/// The RPCs that can take minutes, in snake case.
        pub const SLOW_METHODS: &[&str] = &{names:?};"
    )
}

fn is_mutation(method: &MethodDescriptor) -> bool {
    method.input().get_field_by_name("command_id").is_some()
}

fn mutations(pool: &DescriptorPool) -> Result<String> {
    let mutations = methods(pool).into_iter().filter(is_mutation);
    let requests: std::collections::BTreeSet<_> =
        mutations.map(|method| method.input().name().to_owned()).collect();
    let mut code = String::new();
    for request in requests {
        writeln!(
            code,
            "impl Mutation for v1::{request} {{ fn command_id(&mut self) -> &mut String {{ &mut self.command_id }} }}"
        )?;
    }
    Ok(code)
}

/// The comment above a method, on one line.
fn comment(method: &MethodDescriptor) -> String {
    let file = method.parent_file();
    let mut locations =
        file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    let comment = locations
        .find(|location| location.path == method.path())
        .and_then(|location| location.leading_comments.as_ref());
    comment.map_or_else(
        || format!("Calls `{}`.", method.name()),
        |text| text.split_whitespace().collect::<Vec<_>>().join(" "),
    )
}

fn member_paths(pool: &DescriptorPool) -> Result<String> {
    let mut constants = String::new();
    for method in methods(pool) {
        let service = method.parent_service();
        if option(pool, &service.options(), "member_api").is_some() {
            let path = format!("/{}/{}", service.full_name(), method.name());
            writeln!(constants, "pub const {}: &str = {path:?};", method.name().to_snake_case())?;
        }
    }
    Ok(format!(
        "/// The HTTP path of each method in `member_api!`, under the name that the macro gives it.
        #[doc(hidden)]
        #[allow(non_upper_case_globals)]
        pub mod member_paths {{ {constants} }}"
    ))
}

fn member_api(pool: &DescriptorPool) -> Result<String> {
    let mut services = String::new();
    for service in
        pool.services().filter(|service| option(pool, &service.options(), "member_api").is_some())
    {
        let (mut unary, mut streaming, mut duplex) = (String::new(), String::new(), String::new());
        for method in service.methods() {
            let name = method.name();
            let call = format!(
                "{}({}) -> {}",
                name.to_snake_case(),
                method.input().name(),
                method.output().name()
            );
            if method.is_client_streaming() {
                writeln!(duplex, "{call} as {name}Stream;")?;
            } else if method.is_server_streaming() {
                writeln!(streaming, "{call} as {name}Stream;")?;
            } else {
                let is_custom = option(pool, &method.options(), "custom_client").is_some();
                let kind = if is_custom {
                    "custom"
                } else if is_mutation(&method) {
                    "mutation"
                } else {
                    "read"
                };
                writeln!(unary, "#[doc = {:?}] {kind} {call};", comment(&method))?;
            }
        }
        let (name, module) = (service.name(), service.name().to_snake_case());
        writeln!(
            services,
            "{name}({module}_server::{name}Server, {module}_client::{name}Client) {{
                unary {{ {unary} }} streaming {{ {streaming} }} duplex {{ {duplex} }}
            }}"
        )?;
    }
    Ok(format!(
        "/// Calls a macro with every service that members serve, and its methods.
        #[macro_export]
        macro_rules! member_api {{ ($callback:ident) => {{ $callback! {{ {services} }} }}; }}"
    ))
}
