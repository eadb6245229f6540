//! Login modules and their options, as Kafka's settings hold them:
//! `org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";`

use std::collections::BTreeMap;
use std::fmt;

use thiserror::Error;

/// One login module.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct LoginModule {
    /// Name of the class, without its package.
    pub class: String,
    /// The options, among them passwords.
    pub options: BTreeMap<String, String>,
}

impl LoginModule {
    /// Returns an option's value; `None` if it is unset or empty.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns the options whose names begin with `prefix`, without it.
    pub fn options_under(&self, prefix: &str) -> BTreeMap<String, String> {
        let options = self.options.iter();
        options
            .filter_map(|(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone())))
            .collect()
    }
}

/// Options never reach a log.
impl fmt::Debug for LoginModule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with {} options", self.class, self.options.len())
    }
}

/// What is wrong with the text. It says where, and never what stands there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum JaasError {
    /// A module without its end.
    #[error("a login module must end with a semicolon")]
    NoEnd,
    /// A quotation mark without its partner.
    #[error("a quotation mark is not closed")]
    OpenQuote,
    /// Something after the class that is no flag.
    #[error("the login module must be followed by required, requisite, sufficient or optional")]
    Flag,
    /// Something that is no option.
    #[error("option {0} of the login module is not of the form name=\"value\"")]
    Option(usize),
}

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// Reads all modules of a text.
pub fn parse(text: &str) -> Result<Vec<LoginModule>, JaasError> {
    let mut tokens = tokens(text)?.into_iter().peekable();
    let mut modules = Vec::new();
    while let Some(class) = tokens.next() {
        let flag = tokens.next().ok_or(JaasError::NoEnd)?;
        if !FLAGS.iter().any(|known| known.eq_ignore_ascii_case(&flag)) {
            return Err(JaasError::Flag);
        }
        let mut options = BTreeMap::new();
        loop {
            match tokens.next().ok_or(JaasError::NoEnd)?.as_str() {
                ";" => break,
                name => {
                    let error = JaasError::Option(options.len() + 1);
                    let value = tokens.next_if_eq("=").and_then(|_| tokens.next()).ok_or(error)?;
                    options.insert(name.to_owned(), value);
                }
            }
        }
        let class = class.rsplit('.').next().unwrap_or_default().to_owned();
        modules.push(LoginModule { class, options });
    }
    Ok(modules)
}

/// Returns words, `=` and `;`, without comments. Text in quotation marks is one word, with backslash escapes
/// as in Java.
fn tokens(text: &str) -> Result<Vec<String>, JaasError> {
    let mut tokens = Vec::new();
    let mut rest = text.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            c if c.is_whitespace() => {}
            '/' if rest.next_if_eq(&'/').is_some() => while rest.next_if(|c| *c != '\n').is_some() {},
            '/' if rest.next_if_eq(&'*').is_some() => {
                while rest.next().is_some_and(|c| c != '*' || rest.next_if_eq(&'/').is_none()) {}
            }
            '=' | ';' => tokens.push(c.to_string()),
            '"' | '\'' => tokens.push(quoted(&mut rest, c)?),
            c => {
                let mut word = String::from(c);
                let ends = |c: &char| c.is_whitespace() || matches!(c, '=' | ';' | '"');
                while let Some(c) = rest.next_if(|c| !ends(c)) {
                    word.push(c);
                }
                tokens.push(word);
            }
        }
    }
    Ok(tokens)
}

fn quoted(rest: &mut impl Iterator<Item = char>, mark: char) -> Result<String, JaasError> {
    let mut word = String::new();
    loop {
        match rest.next().ok_or(JaasError::OpenQuote)? {
            '\\' => word.push(match rest.next().ok_or(JaasError::OpenQuote)? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                c => c,
            }),
            c if c == mark => return Ok(word),
            c => word.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modules_as_people_write_them() {
        let text = "org.apache.kafka.common.security.plain.PlainLoginModule required \\\n"
            .replace("\\\n", "\n")
            + " username=\"admin\"\n password='a;b=\"c' user_alice=\"x\\\"y\" serviceName=kafka;";
        let modules = parse(&text).unwrap();
        assert_eq!(modules.len(), 1);
        assert_eq!(modules[0].class, "PlainLoginModule");
        let options: Vec<_> = modules[0].options.iter().map(|(name, value)| (&**name, &**value)).collect();
        let expected = [
            ("password", "a;b=\"c"),
            ("serviceName", "kafka"),
            ("user_alice", "x\"y"),
            ("username", "admin"),
        ];
        assert_eq!(options, expected);
        assert_eq!(format!("{:?}", modules[0]), "PlainLoginModule with 4 options");
    }

    #[test]
    fn users_in_comments_do_not_exist() {
        let modules = parse("M required /* user_a=\"1\" **/ user_b=\"/*\\t\" //user_c=\"3\"\n;").unwrap();
        assert_eq!(modules[0].options_under("user_"), [("b".to_owned(), "/*\t".to_owned())].into());
    }

    #[test]
    fn any_password_survives_quoting_and_any_text_is_judged() {
        const PIECES: [&str; 10] = ["a", "ü", " ", "=", ";", "\"", "'", "\\", "/", "*"];
        for number in 0..10_000 {
            let text = [1, 10, 100, 1000].map(|place| PIECES[number / place % 10]).concat();
            let quoted = text.replace('\\', "\\\\").replace('"', "\\\"");
            assert_eq!(parse(&format!("M required p=\"{quoted}\";")).unwrap()[0].option("p"), Some(&*text));
            assert!(parse(&format!("M required {text}")).is_err() || text.contains(';'), "{text}");
        }
    }

    #[test]
    fn what_is_wrong_is_told_without_secrets() {
        let cases = [
            ("M required a=\"b\"", JaasError::NoEnd),
            ("M required a=\"b;", JaasError::OpenQuote),
            ("M a=\"b\";", JaasError::Flag),
            ("M required a b;", JaasError::Option(1)),
        ];
        for (text, error) in cases {
            assert_eq!(parse(text), Err(error), "{text}");
        }
        assert_eq!(parse(" "), Ok(vec![]));
    }
}
