//! The source's own type of a copied column, for a target of the same engine. These parameters are a stored format.
//!
//! A field has the parameter only if its Connect type would give the column another type. An enum's labels are a
//! parameter of the row instead, because the schema of a key decides the bytes of the key.

use klamm_connect_api::data::Schema;

/// The parameter with a field's type, as PostgreSQL's `format_type` prints it.
pub const POSTGRES: &str = "klamm.postgresql.type";
/// The parameter with a field's type, as MySQL's `CREATE TABLE` accepts it.
pub const MYSQL: &str = "klamm.mysql.type";
/// The name of one of PostgreSQL's enums follows. The value is a JSON array of its labels, in their order.
pub const LABELS: &str = "klamm.postgresql.labels.";

/// Returns the part of a field's native type that belongs to its [signature](crate::copy::signature).
///
/// A sink widens a `varchar` in place and never narrows it, so its length does not count.
pub fn distinction(field: &Schema) -> Option<&str> {
    let parameters = field.parameters();
    let native = parameters.get(POSTGRES).or(parameters.get(MYSQL))?;
    match varchar_length(native) {
        Some(_) if native.ends_with("[]") => Some("character varying[]"),
        Some(_) => native.split_once(" CHARACTER SET ").map(|(_, name)| name),
        None => Some(native),
    }
}

/// Returns the length of a `varchar`, which is `u32::MAX` if it has no limit. `None` for other types.
pub fn varchar_length(column_type: &str) -> Option<u32> {
    let names = ["character varying", "varchar"];
    let rest = names
        .iter()
        .find_map(|name| column_type.strip_prefix(name))?;
    match rest.strip_prefix('(') {
        Some(arguments) => arguments.split_once(')')?.0.parse().ok(),
        None => ["", "[]"].contains(&rest).then_some(u32::MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::signature;

    #[test]
    fn another_native_type_changes_the_signature_unless_a_text_only_gets_another_length() {
        let of = |name, native: &str| signature(&Schema::string().parameter(name, native));
        let text = signature(&Schema::string());

        assert_eq!(of(POSTGRES, "character varying(9)"), text);
        assert_eq!(of(POSTGRES, "character varying"), text);
        assert_ne!(of(POSTGRES, "character(9)"), text);
        assert_ne!(of(POSTGRES, "character varying(9)[]"), text);
        assert_ne!(of(POSTGRES, "inet"), of(POSTGRES, "cidr"));

        let latin = of(MYSQL, "varchar(9) CHARACTER SET latin1");
        assert_eq!(of(MYSQL, "varchar(20) CHARACTER SET latin1"), latin);
        assert_ne!(of(MYSQL, "varchar(9) CHARACTER SET utf8mb4"), latin);
    }
}
