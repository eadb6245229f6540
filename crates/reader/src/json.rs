//! Looks into parsed JSON.

use klamm_filter::Json;

/// Returns the first member of an object that has this name.
pub(crate) fn member<'j, 't>(json: &'j Json<'t>, wanted: &str) -> Option<&'j Json<'t>> {
    let Json::Object(members) = json else {
        return None;
    };
    let found = members.iter().find(|(name, _)| name == wanted);
    found.map(|(_, value)| value)
}
