//! Names from certificates.

use klamm_security::ssl_principal::{MappingError, PrincipalRules};

#[test]
fn mapping() {
    super::compare(
        super::cases("ssl-principal/mapping.jsonl")
            .iter()
            .map(|case| {
                let name = super::text(case, "name");
                let ours = match PrincipalRules::parse(case["rules"].as_str().unwrap_or("DEFAULT"))
                {
                    Err(_) => "error_in_rules".to_owned(),
                    Ok(rules) => match rules.apply(name) {
                        Ok(principal) => format!("principal {principal}"),
                        Err(MappingError::NoRule(_)) => "no_rule".to_owned(),
                        Err(MappingError::Replacement(_) | MappingError::GivenUp(_)) => {
                            "error_on_use".to_owned()
                        }
                    },
                };
                let errors = ["error_in_rules", "no_rule", "error_on_use"].into_iter();
                let error = errors
                    .filter(|error| !case[error].is_null())
                    .map(str::to_owned)
                    .next();
                let kafkas = error
                    .unwrap_or_else(|| format!("principal {}", super::text(case, "principal")));
                (case.to_string(), ours, kafkas)
            }),
    );
}
