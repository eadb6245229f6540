//! Login modules and their options, as Kafka's settings hold them:
//! `org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";`
//!
//! A JAAS file holds them in sections: `KafkaServer { MODULE; MODULE; };`

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::str::Chars;
use std::vec::IntoIter;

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
        self.options
            .get(name)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }

    /// Returns the options whose names begin with `prefix`, without it.
    pub fn options_under(&self, prefix: &str) -> BTreeMap<String, String> {
        let options = self.options.iter();
        options
            .filter_map(|(name, value)| {
                Some((name.strip_prefix(prefix)?.to_owned(), value.clone()))
            })
            .collect()
    }

    /// Returns the module as a setting holds it, secrets included.
    pub fn to_text(&self) -> String {
        let quote = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        let options = self
            .options
            .iter()
            .map(|(name, value)| format!(" {}={}", quote(name), quote(value)));

        let is_plain = |c: char| c.is_alphanumeric() || "._$".contains(c);
        let class = if !self.class.is_empty() && self.class.chars().all(is_plain) {
            self.class.clone()
        } else {
            quote(&self.class)
        };
        format!("{class} required{};", options.collect::<String>())
    }
}

/// Options never reach a log.
impl fmt::Debug for LoginModule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with {} options", self.class, self.options.len())
    }
}

/// A syntax error. It gives the position and never the text, which may be a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum JaasError {
    /// A module without its semicolon.
    #[error("a login module must end with a semicolon")]
    NoEnd,
    /// A quotation mark that is not closed.
    #[error("a quotation mark is not closed")]
    OpenQuote,
    /// Something after the class that is no flag.
    #[error("the login module must be followed by required, requisite, sufficient or optional")]
    Flag,
    /// Something that is no option.
    #[error("option {0} of the login module is not of the form name=\"value\"")]
    Option(usize),
    /// Something in a file that is no section, or a second section of one name.
    #[error("section {0} is not of the form Name {{ MODULE; }}; or its name is used twice")]
    Section(usize),
}

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// Reads all modules of a text.
pub fn parse(text: &str) -> Result<Vec<LoginModule>, JaasError> {
    let mut tokens = tokens(text, "=;")?.into_iter().peekable();
    let mut modules = Vec::new();
    while let Some(class) = tokens.next() {
        modules.push(module(&class, &mut tokens)?);
    }
    Ok(modules)
}

/// Reads the sections of a JAAS file.
pub fn parse_file(text: &str) -> Result<BTreeMap<String, Vec<LoginModule>>, JaasError> {
    let mut tokens = tokens(text, "=;{}")?.into_iter().peekable();
    let mut sections = BTreeMap::new();
    while let Some(name) = tokens.next() {
        let error = JaasError::Section(sections.len() + 1);
        let mut modules = Vec::new();
        tokens.next_if_eq("{").ok_or(error)?;
        while let Some(class) = tokens.next_if(|token| token != "}") {
            modules.push(module(&class, &mut tokens)?);
        }

        tokens
            .next()
            .and_then(|_| tokens.next_if_eq(";"))
            .ok_or(error)?;
        if sections.insert(name, modules).is_some() {
            return Err(error);
        }
    }
    Ok(sections)
}

fn module(class: &str, tokens: &mut Peekable<IntoIter<String>>) -> Result<LoginModule, JaasError> {
    let flag = tokens.next().ok_or(JaasError::NoEnd)?;
    if !FLAGS.iter().any(|known| known.eq_ignore_ascii_case(&flag)) {
        return Err(JaasError::Flag);
    }

    let mut options = BTreeMap::new();
    loop {
        match tokens.next().ok_or(JaasError::NoEnd)?.as_str() {
            ";" => break,
            "}" => return Err(JaasError::NoEnd),
            name => {
                let error = JaasError::Option(options.len() + 1);
                let value = tokens
                    .next_if_eq("=")
                    .and_then(|_| tokens.next())
                    .ok_or(error)?;
                options.insert(name.to_owned(), value);
            }
        }
    }

    Ok(LoginModule {
        class: class.rsplit('.').next().unwrap_or_default().to_owned(),
        options,
    })
}

/// Returns words and `marks`, without comments. Text in quotation marks is one word, with backslash escapes
/// as in Java.
fn tokens(text: &str, marks: &str) -> Result<Vec<String>, JaasError> {
    let mut tokens = Vec::new();
    let mut rest = text.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            c if c.is_whitespace() => {}
            '/' if rest.next_if_eq(&'/').is_some() => {
                while rest.next_if(|c| *c != '\n').is_some() {}
            }
            '/' if rest.next_if_eq(&'*').is_some() => {
                // Skips to the end of the comment.
                while rest
                    .next()
                    .is_some_and(|c| c != '*' || rest.next_if_eq(&'/').is_none())
                {}
            }
            c if marks.contains(c) => tokens.push(c.to_string()),
            '"' | '\'' => tokens.push(quoted(&mut rest, c)?),
            c => {
                let mut word = String::from(c);
                let ends = |c: &char| c.is_whitespace() || marks.contains(*c) || *c == '"';
                while let Some(c) = rest.next_if(|c| !ends(c)) {
                    word.push(c);
                }
                tokens.push(word);
            }
        }
    }
    Ok(tokens)
}

fn quoted(rest: &mut Peekable<Chars<'_>>, mark: char) -> Result<String, JaasError> {
    let mut word = String::new();
    loop {
        match rest.next().ok_or(JaasError::OpenQuote)? {
            '\\' => word.push(match rest.next().ok_or(JaasError::OpenQuote)? {
                'a' => '\x07',
                'b' => '\x08',
                'f' => '\x0c',
                'v' => '\x0b',
                first @ '0'..='7' => octal(first, rest),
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

/// Reads up to three digits, as far as they stay below 256.
fn octal(first: char, rest: &mut Peekable<Chars<'_>>) -> char {
    let further_max = if first <= '3' { 2 } else { 1 };
    let further = std::iter::from_fn(|| rest.next_if(|c| c.is_digit(8))).take(further_max);
    further
        .fold(first as u8 - b'0', |code, digit| {
            code * 8 + (digit as u8 - b'0')
        })
        .into()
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
        let options: Vec<_> = modules[0]
            .options
            .iter()
            .map(|(name, value)| (&**name, &**value))
            .collect();
        let expected = [
            ("password", "a;b=\"c"),
            ("serviceName", "kafka"),
            ("user_alice", "x\"y"),
            ("username", "admin"),
        ];
        assert_eq!(options, expected);
        assert_eq!(
            format!("{:?}", modules[0]),
            "PlainLoginModule with 4 options"
        );
    }

    #[test]
    fn users_in_comments_do_not_exist() {
        let modules =
            parse("M required /* user_a=\"1\" **/ user_b=\"/*\\t\" //user_c=\"3\"\n;").unwrap();
        assert_eq!(
            modules[0].options_under("user_"),
            [("b".to_owned(), "/*\t".to_owned())].into()
        );
    }

    #[test]
    fn backslashes_are_read_as_java_reads_them() {
        let modules = parse(r#"M required p="\1011\477\78\a\b\f\v\q\u0041";"#).unwrap();
        assert_eq!(
            modules[0].option("p"),
            Some("A1'7\x078\x07\x08\x0c\x0bqu0041")
        );
    }

    #[test]
    fn a_file_has_sections_of_modules() {
        let text = "// users\nKafkaServer{a.Plain required user_a=\"}\";b.Scram optional;};\nin.KafkaServer { };";
        let sections = parse_file(text).unwrap();
        let written: Vec<_> = sections["KafkaServer"]
            .iter()
            .map(LoginModule::to_text)
            .collect();
        assert_eq!(
            written,
            [r#"Plain required "user_a"="}";"#, "Scram required;"]
        );
        assert_eq!(sections["in.KafkaServer"], []);
        for end in 10..text.len() {
            assert!(
                parse_file(&text[..end]).is_err() || text[..end].trim_end().ends_with("};"),
                "{end}"
            );
        }
        assert_eq!(parse_file("A { M required };"), Err(JaasError::NoEnd));
        assert_eq!(parse_file("A { }; A { };"), Err(JaasError::Section(2)));
    }

    #[test]
    fn any_password_survives_quoting_and_any_text_is_judged() {
        const PIECES: [&str; 10] = ["a", "ü", " ", "=", ";", "\"", "'", "\\", "/", "*"];
        for number in 0..10_000 {
            let text = [1, 10, 100, 1000]
                .map(|place| PIECES[number / place % 10])
                .concat();
            let quoted = text.replace('\\', "\\\\").replace('"', "\\\"");
            assert_eq!(
                parse(&format!("M required p=\"{quoted}\";")).unwrap()[0].option("p"),
                Some(&*text)
            );
            let module = LoginModule {
                class: "M".to_owned(),
                options: [(format!("p{text}"), text.clone())].into(),
            };
            assert_eq!(parse(&module.to_text()), Ok(vec![module]));
            assert!(
                parse(&format!("M required {text}")).is_err() || text.contains(';'),
                "{text}"
            );
        }
    }

    #[test]
    fn any_class_survives_being_written() {
        for class in ["a.", "'two words'", "'A required user_x=y; B'", "a.'b"] {
            let modules = parse(&format!("{class} required;")).unwrap();
            assert_eq!(parse(&modules[0].to_text()), Ok(modules), "{class}");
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
