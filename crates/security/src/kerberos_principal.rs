//! `sasl.kerberos.principal.to.local.rules`: user names made from Kerberos principals.
//!
//! `DEFAULT` takes the first component of a principal in the default realm.
//! `RULE:[n:format](filter)s/from/to/g/L` applies to principals of `n` components: it fills `$0` (the realm),
//! `$1` and `$2` into the format, requires the filter to match all of that, substitutes, and changes the
//! case. All parts after the brackets are optional. The first rule that applies counts.

use klamm_text::pattern::{MatchError, Pattern};
use regex::Regex;
use thiserror::Error;

use crate::ssl_principal::{Case, built_in, with_literal_references};

const RULE: &str = r"(?x) ^RULE: \[ (?<count>[0-9]) : (?<format>[^\]]*) \]
    (?: \( (?<filter>[^)]*) \) )?
    (?: s/ (?<from>[^/]*) / (?<to>[^/]*) / (?<all>g)? )?
    /? (?<case>[LU])? $";

/// The rules of one listener.
#[derive(Clone, Debug)]
pub struct KerberosRules {
    default_realm: String,
    /// `None` stands for `DEFAULT`.
    rules: Vec<Option<Rule>>,
}

#[derive(Clone, Debug)]
struct Rule {
    component_count: usize,
    format: String,
    filter: Pattern,
    /// The pattern, its replacement, and whether every match is replaced.
    substitution: Option<(Pattern, String, bool)>,
    case: Case,
}

/// A rule that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("'{0}' is not a valid rule; write DEFAULT or RULE:[n:format](filter)s/from/to/")]
pub struct InvalidRule(String);

impl KerberosRules {
    /// Reads the items of the setting.
    pub fn parse(rules: &[&str], default_realm: &str) -> Result<Self, InvalidRule> {
        let grammar = built_in(RULE);
        let rules = rules.iter().map(|&text| match text {
            "DEFAULT" => Ok(None),
            _ => Rule::parse(text, &grammar)
                .map(Some)
                .ok_or_else(|| InvalidRule(text.to_owned())),
        });
        Ok(Self {
            default_realm: default_realm.to_owned(),
            rules: rules.collect::<Result<_, _>>()?,
        })
    }

    /// Returns the user name for `primary[/instance]@REALM`; `None` if no rule gives a name without `/` and
    /// `@`. A rule that fails gives `None` too, since a later rule could name another user.
    pub fn apply(&self, principal: &str) -> Option<String> {
        let (name, realm) = principal.split_once('@')?;
        let parts: Vec<_> = std::iter::once(realm).chain(name.split('/')).collect();
        if parts.len() > 3 || realm.contains(['/', '@']) {
            return None;
        }

        let user = self.rules.iter().find_map(|rule| match rule {
            None => (realm == self.default_realm).then(|| Ok(parts[1].to_owned())),
            Some(rule) => rule.apply(&parts).transpose(),
        });
        user?.ok().filter(|user| !user.contains(['/', '@']))
    }
}

impl Rule {
    fn parse(text: &str, grammar: &Regex) -> Option<Self> {
        let parts = grammar.captures(text)?;
        let part = |name| parts.name(name).map(|part| part.as_str());
        let from = part("from").map(Pattern::new).transpose().ok()?;
        let rule = Self {
            component_count: part("count")?.parse().ok()?,
            format: part("format")?.to_owned(),
            filter: Pattern::new(part("filter").unwrap_or(".*")).ok()?,
            substitution: from.zip(part("to")).map(|(from, to)| {
                let to = with_literal_references(to, &from);
                (from, to, part("all").is_some())
            }),
            case: Case::from_letter(part("case")),
        };

        // A format that names a part beyond the count makes the rule invalid.
        rule.fill(&vec![""; rule.component_count + 1]).map(|_| rule)
    }

    /// `None` if the rule does not apply.
    fn apply(&self, parts: &[&str]) -> Result<Option<String>, MatchError> {
        let text = match self.fill(parts) {
            Some(text)
                if parts.len() == self.component_count + 1 && self.filter.matches(&text)? =>
            {
                text
            }
            _ => return Ok(None),
        };

        Ok(Some(self.case.apply(match &self.substitution {
            Some((from, to, true)) => from.replace_all(&text, to)?,
            Some((from, to, false)) => from.replace_first(&text, to)?,
            None => text,
        })))
    }

    /// `None` if the format names a part that does not exist.
    fn fill(&self, parts: &[&str]) -> Option<String> {
        let mut pieces = self.format.split('$');
        let mut text = pieces.next()?.to_owned();
        for piece in pieces {
            let (index, rest) =
                piece.split_at(piece.bytes().take_while(u8::is_ascii_digit).count());
            text.extend([*parts.get(index.parse::<usize>().ok()?)?, rest]);
        }
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_applies_names_the_user() {
        let rules = [
            r"RULE:[1:$1@$0](.*@PARTNER\.ORG)s/@.*//L",
            "RULE:[2:$1-$2](app-.*)s/-/_/g/U",
            "RULE:[2:$1-$2](job-.*)s/-(.)/$1/",
            "RULE:[1:$1@$0](raw@.*)",
            r"RULE:[1:$1](\Qa.b\E[\w-.]*)s/(?<=a)\.//",
            "RULE:[1:$1](broken)s/b/$1/",
            "DEFAULT",
        ];
        let rules = KerberosRules::parse(&rules, "HOME.ORG").unwrap();
        let cases = [
            ("Alice@PARTNER.ORG", Some("alice")),
            ("app/a-b@ANY.ORG", Some("APP_A_B")),
            ("job/a-b@ANY.ORG", Some("joba-b")),
            ("kafka/host@HOME.ORG", Some("kafka")),
            ("raw@HOME.ORG", None),
            ("a.b-c@ANY.ORG", Some("ab-c")),
            ("broken@HOME.ORG", None),
            ("alice@OTHER.ORG", None),
            ("alice\\@HOME.ORG@OTHER.ORG", None),
            ("a/b/c@HOME.ORG", None),
        ];
        for (principal, user) in cases {
            assert_eq!(rules.apply(principal).as_deref(), user, "{principal}");
        }
    }

    #[test]
    fn invalid_rules_are_refused() {
        for rule in [
            "default",
            "RULE:[1:$2]",
            "RULE:[1:$1]([)",
            "RULE:[1:$1]/X",
            "RULE:[:$1]",
        ] {
            assert!(KerberosRules::parse(&[rule], "").is_err(), "{rule}");
        }
    }
}
