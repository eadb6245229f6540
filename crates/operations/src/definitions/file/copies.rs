//! Reads the part `copies` of a file, each entry of which is the copy of a database.

use std::collections::BTreeMap;

use super::Result;
use super::tree::Node;
use crate::databases::{CopyDefinition, Password};

const FIELDS: [&str; 7] = [
    "from",
    "to",
    "from-password-file",
    "from-password-variable",
    "to-password-file",
    "to-password-variable",
    "settings",
];

pub(super) fn read(node: &Node) -> Result<BTreeMap<String, CopyDefinition>> {
    let entries = node.entries()?.iter();
    entries
        .map(|(name, node)| Ok((name.clone(), copy(name, node)?)))
        .collect()
}

/// Reads one entry, and refuses unknown fields. `to` is one target or a list of them.
fn copy(name: &str, node: &Node) -> Result<CopyDefinition> {
    let fields = node.fields(&FIELDS)?;
    let text = |node: &Node| node.text().map(str::to_owned);
    let required = |field: &str| {
        let missing = || node.error(format!("copy {name} needs {field}"));
        fields.get(field).copied().ok_or_else(missing)
    };
    let password = |side: &str| {
        let place = |kind: &str| fields.get(format!("{side}-password-{kind}").as_str());
        match (place("file"), place("variable")) {
            (Some(_), Some(_)) => Err(node.error(format!(
                "database copy {name} has both a file and a variable for the same password"
            ))),
            (Some(file), None) => text(file).map(|path| Some(Password::File(path))),
            (None, Some(variable)) => text(variable).map(|name| Some(Password::Variable(name))),
            (None, None) => Ok(None),
        }
    };

    let mut copy = CopyDefinition {
        from: text(required("from")?)?,
        to: required("to")?
            .items()
            .iter()
            .map(text)
            .collect::<Result<_>>()?,
        from_password: password("from")?,
        to_password: password("to")?,
        settings: BTreeMap::new(),
    };
    if let Some(settings) = fields.get("settings") {
        for (setting, value) in settings.entries()? {
            copy.settings.insert(setting.clone(), text(value)?);
        }
    }
    Ok(copy)
}

#[cfg(test)]
mod tests {
    use super::super::File;

    #[test]
    fn copies_are_written_as_they_are_read() {
        let text = "copies:
  shop:
    from: \"mysql://ann@db/shop\"
    from-password-file: ann.txt
    to:
      - \"postgresql://bob@reports/shop\"
      - \"iceberg:/lake\"
    to-password-variable: BOB
    settings:
      source.table.exclude.list: shop.logs
";
        let parse = |text: &str| File::parse(text, &|_| Ok(String::new()));
        let file = parse(text).unwrap();
        assert_eq!(file.copies.as_ref().unwrap()["shop"].to.len(), 2);
        assert_eq!(parse(&file.to_yaml()).unwrap(), file);
        assert!(parse("copies: {shop: {to: topics}}").is_err());
    }
}
