//! API keys, with what the schema says of each.

use std::fmt::Write as _;

use super::{
    names,
    schema::{Kind, Message},
};

/// `enum ApiKey`, `API_KEYS`, `EXTENSION_KEYS` and the facts behind its methods.
pub(crate) fn api_keys(kafkas: &[&Message], extensions: &[&Message]) -> Result<String, String> {
    let messages = [kafkas, extensions].concat();
    let mut requests: Vec<&&Message> = messages
        .iter()
        .filter(|message| message.kind == Kind::Request)
        .collect();
    requests.sort_by_key(|message| message.key);

    let [mut variants, mut facts, mut all, mut own, mut arms] = [const { String::new() }; 5];
    for request in &requests {
        let api = names::api(&request.name);
        let key = request.number();
        let has_response = messages
            .iter()
            .any(|message| message.kind == Kind::Response && message.key == request.key);
        if !has_response {
            return Err(format!("{}: no response", request.name));
        }

        write_variant(&mut variants, api, key);
        let list = if extensions.iter().any(|message| message.key == request.key) {
            &mut own
        } else {
            &mut all
        };
        let _ = writeln!(list, "ApiKey::{api},");
        let _ = writeln!(arms, "{key} => ApiKey::{api},");
        write_facts(&mut facts, request, api);
    }

    Ok(format!(
        "/// The requests of the protocol, by their number on the wire.\n\
         #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]\n#[repr(i16)]\n\
         pub enum ApiKey {{\n{variants}}}\n\n\
         const API_KEYS: [ApiKey; {count}] = [\n{all}];\n\n\
         const EXTENSION_KEYS: [ApiKey; {own_count}] = [\n{own}];\n\n\
         fn from_number(number: i16) -> Option<ApiKey> {{\nSome(match number {{\n{arms}_ => return None,\n}})\n}}\n\n\
         fn facts(key: ApiKey) -> &'static Facts {{\nmatch key {{\n{facts}}}\n}}\n",
        count = all.lines().count(),
        own_count = own.lines().count()
    ))
}

fn write_variant(out: &mut String, api: &str, key: i16) {
    let _ = writeln!(out, "/// API {key}.\n{api} = {key},");
}

fn write_facts(out: &mut String, request: &Message, api: &str) {
    let flexible = if request.flexible.is_empty() {
        i16::MAX
    } else {
        request.flexible.min
    };
    let _ = writeln!(
        out,
        "ApiKey::{api} => &Facts {{ name: \"{api}\", versions: VersionRange {{ min: {}, max: {} }}, \
         flexible_from: {flexible}, on_broker: {}, on_controller: {}, latest_unstable: {} }},",
        request.versions.min,
        request.versions.max,
        request.on_broker,
        request.on_controller,
        request.latest_unstable
    );
}
