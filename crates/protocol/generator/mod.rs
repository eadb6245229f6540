//! From schema files to Rust source.
//!
//! Reading (`parse` into `schema`) knows nothing of Rust; writing (`emit_*`) knows nothing of the notation.
//! One schema file becomes one source file; what spans files (API keys, record enums, the list of all
//! messages) becomes one file each.

mod emit_codec;
mod emit_errors;
mod emit_keys;
mod emit_records;
mod emit_struct;
mod expr;
mod names;
mod parse;
mod schema;

use std::{
    error::Error,
    fs,
    path::{Path, PathBuf},
};

use schema::Message;

/// Generates everything in `schema_dir` into `out_dir`.
pub(crate) fn run(schema_dir: &Path, out_dir: &Path) -> Result<(), Box<dyn Error>> {
    let sources = read(&[schema_dir.join("rpc"), schema_dir.to_owned()])?;
    let extensions = read(&[schema_dir.join("extensions")])?;
    for (stem, messages) in sources.iter().chain(&extensions) {
        let modules: String = messages
            .iter()
            .map(|message| emit_struct::module(message, messages))
            .collect();
        fs::write(out_dir.join(format!("{stem}.rs")), modules)?;
    }

    let kafkas: Vec<&Message> = sources.iter().flat_map(|(_, messages)| messages).collect();
    let own: Vec<&Message> = extensions
        .iter()
        .flat_map(|(_, messages)| messages)
        .collect();
    fs::write(
        out_dir.join("messages.rs"),
        emit_struct::index(&sources) + &emit_struct::for_each(&kafkas),
    )?;
    fs::write(
        out_dir.join("extensions.rs"),
        emit_struct::index(&extensions),
    )?;
    fs::write(
        out_dir.join("api_keys.rs"),
        emit_keys::api_keys(&kafkas, &own)?,
    )?;

    for (stem, messages) in &sources {
        if let Some(enums) = emit_records::enums(stem, messages) {
            fs::write(out_dir.join(format!("{stem}-enums.rs")), enums)?;
        }
    }
    let errors = fs::read_to_string(schema_dir.join("errors.txt"))?;
    fs::write(out_dir.join("error_codes.rs"), emit_errors::codes(&errors)?)?;
    Ok(())
}

/// The stem of a schema file's name, and its messages.
type Source = (String, Vec<Message>);

fn read(folders: &[PathBuf]) -> Result<Vec<Source>, Box<dyn Error>> {
    let mut sources = Vec::new();
    for path in schema_files(folders)? {
        let text = fs::read_to_string(&path)?;
        let messages =
            parse::messages(&text).map_err(|error| format!("{}: {error}", path.display()))?;
        let stem = path
            .file_stem()
            .and_then(|stem| stem.to_str())
            .ok_or("a schema file without a name")?;
        sources.push((stem.to_owned(), messages));
    }
    Ok(sources)
}

/// Every message file, in a fixed order; `errors.txt` has a notation of its own.
fn schema_files(folders: &[PathBuf]) -> Result<Vec<PathBuf>, Box<dyn Error>> {
    let mut paths = Vec::new();
    for folder in folders {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let is_text = path.extension().is_some_and(|extension| extension == "txt");
            if is_text && path.file_name().is_some_and(|name| name != "errors.txt") {
                paths.push(path);
            }
        }
    }
    paths.sort();
    Ok(paths)
}
