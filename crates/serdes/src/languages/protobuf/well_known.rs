//! The files that a schema may import without a reference: `google/protobuf/*`, `google/type/*` and
//! `confluent/*`.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use prost_reflect::{DescriptorPool, MessageDescriptor, ReflectMessage};

use super::{File, Protobuf, from_descriptor, parse};

static FILES: LazyLock<HashMap<String, Arc<File>>> = LazyLock::new(|| {
    let mut files = HashMap::new();
    for known in DescriptorPool::global()
        .files()
        .filter(|file| file.name().starts_with("google/protobuf/"))
    {
        let file = from_descriptor::file(&known.file_descriptor_proto().transcode_to_dynamic());
        if let Some(file) = file {
            files.insert(known.name().to_owned(), Arc::new(file));
        }
    }

    for (name, body) in include_str!("well_known.txt")
        .split("\n# ")
        .skip(1)
        .filter_map(|part| part.split_once('\n'))
    {
        let package = name
            .rsplit_once('/')
            .unwrap_or_default()
            .0
            .replace('/', ".");
        let file = parse::file(&format!("syntax = 'proto3'; package {package}; {body}"));
        files.insert(
            name.to_owned(),
            Arc::new(file.expect("the well-known files parse")),
        );
    }
    files
});

/// Adds the well-known files that `file` imports, unless a reference has their name.
pub(super) fn add_imports(file: &File, imported: &mut Vec<(String, Arc<File>)>) {
    for name in file.imports.iter().chain(&file.public_imports) {
        if imported.iter().all(|(known, _)| known != name)
            && let Some(file) = FILES.get(name)
        {
            add_imports(file, imported);
            imported.push((name.clone(), file.clone()));
        }
    }
}

/// Returns the type of file descriptors, extended by Confluent's options.
pub(super) fn file_descriptor_type() -> MessageDescriptor {
    static TYPE: LazyLock<MessageDescriptor> = LazyLock::new(|| {
        let linked =
            Protobuf::parse("import 'confluent/meta.proto';", &[]).and_then(|schema| schema.link());
        descriptor_type_in(linked.expect("the well-known files link").parent_pool())
    });
    TYPE.clone()
}

pub(super) fn descriptor_type_in(pool: &DescriptorPool) -> MessageDescriptor {
    pool.get_message_by_name("google.protobuf.FileDescriptorProto")
        .expect("the pool has descriptor.proto")
}
