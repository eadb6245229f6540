//! Resolves `$ref` within a schema and its registered references. An address is only ever a name: nothing is
//! fetched.

use std::collections::HashMap;
use std::ptr;
use std::rc::Rc;

use percent_encoding::percent_decode_str;
use serde_json::Value;
use url::Url;

/// The targets of `$ref` in some documents.
#[derive(Default)]
pub struct Addresses<'a> {
    /// Schemas by their `$id`, their anchor, or the name of their reference.
    targets: HashMap<String, &'a Value>,
    /// The base address of each object that has a `$ref`.
    bases: HashMap<*const Value, Rc<Url>>,
}

impl<'a> Addresses<'a> {
    /// Takes a schema, and its references by their names.
    pub fn new(root: &'a Value, imports: &'a [(&str, Value)]) -> Self {
        let mut addresses = Self::default();
        let origin = Url::parse("registry:///").expect("the address is well-formed");
        let base = own_address(root, &origin).unwrap_or(origin.clone());
        addresses.add_document(root, origin);
        for (name, document) in imports {
            addresses
                .targets
                .entry((*name).to_owned())
                .or_insert(document);
            if let Ok(address) = base.join(name) {
                addresses.add_document(document, address);
            }
        }
        addresses
    }

    fn add_document(&mut self, document: &'a Value, address: Url) {
        self.add(&address, document);
        self.walk(document, &Rc::new(address));
    }

    fn add(&mut self, address: &Url, target: &'a Value) {
        self.targets
            .entry(address.as_str().trim_end_matches('#').to_owned())
            .or_insert(target);
    }

    fn walk(&mut self, json: &'a Value, base: &Rc<Url>) {
        let own = own_address(json, base).map(Rc::new);
        if let Some(own) = &own {
            self.add(own, json);
        }
        let base = own.as_ref().unwrap_or(base);

        let anchor = json["$anchor"].as_str().or(json["$dynamicAnchor"].as_str());
        if let Some(address) = anchor.and_then(|anchor| base.join(&format!("#{anchor}")).ok()) {
            self.add(&address, json);
        }
        if json["$ref"].is_string() {
            self.bases.insert(json, base.clone());
        }

        match json {
            Value::Object(members) => {
                for member in members.values() {
                    self.walk(member, base);
                }
            }
            Value::Array(items) => {
                for item in items {
                    self.walk(item, base);
                }
            }
            _ => {}
        }
    }

    /// Returns the schema that the `$ref` of `json` names.
    pub fn target(&self, json: &Value) -> Option<&'a Value> {
        let written = json["$ref"].as_str()?;
        let absolute = self
            .bases
            .get(&ptr::from_ref(json))
            .and_then(|base| base.join(written).ok());
        let found = absolute
            .iter()
            .map(Url::as_str)
            .chain([written])
            .find_map(|address| self.find(address));

        // The drafts' own schemas need no reference; they describe any schema.
        found.or_else(|| {
            (absolute?.host_str() == Some("json-schema.org")).then_some(&Value::Bool(true))
        })
    }

    fn find(&self, address: &str) -> Option<&'a Value> {
        if let Some(target) = self.targets.get(address) {
            return Some(target);
        }
        let (document, pointer) = address.split_once('#')?;
        self.targets
            .get(document)?
            .pointer(&percent_decode_str(pointer).decode_utf8().ok()?)
    }
}

fn own_address(json: &Value, base: &Url) -> Option<Url> {
    let of_draft_4 = json["id"]
        .as_str()
        .filter(|id| id.starts_with('#') || json["$schema"].is_string());
    base.join(json["$id"].as_str().or(of_draft_4)?).ok()
}
