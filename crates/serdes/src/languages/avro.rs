//! Avro's schema resolution, decided on the schemas alone, with the messages of Confluent's registry.
//!
//! An `Id` is an index into a schema's `types`, and a field's `of` is its type.

use std::collections::{BTreeSet, HashMap};

use klamm_formats::avro::{Avro, Field, Id, Kind, Type, is_promoted, split};
use klamm_formats::json::java;

use crate::languages::Check;
use crate::limits::{Budget, FAULTS_MAX};

pub(crate) fn compare(
    reader: &Avro,
    writer: &Avro,
    check: Check,
    budget: &mut Budget,
) -> Vec<String> {
    let mut resolution = Resolution {
        reader,
        writer,
        budget,
        known: HashMap::new(),
        ambiguity: None,
    };
    let faults = resolution.pair(reader.root, writer.root, "");
    match resolution.ambiguity {
        Some(ambiguity) => vec![format!(
            "Unexpected exception during compatibility check: {ambiguity}"
        )],
        None => faults.iter().map(|fault| fault.message(check)).collect(),
    }
}

struct Resolution<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    budget: &'a mut Budget,
    /// A pair that is still being compared has no faults, which ends the recursion.
    known: HashMap<(Id, Id), Vec<Fault>>,
    /// The first field that matches several of the writer's through its aliases. It is reported in place of all faults.
    ambiguity: Option<String>,
}

impl Resolution<'_> {
    fn pair(&mut self, reader: Id, writer: Id, path: &str) -> Vec<Fault> {
        if let Some(faults) = self.known.get(&(reader, writer)) {
            return faults.clone();
        }
        if !self.budget.enter() {
            return Vec::new();
        }

        self.known.insert((reader, writer), Vec::new());
        let mut faults = self.resolve(reader, writer, path);
        faults.truncate(FAULTS_MAX);
        self.known.insert((reader, writer), faults.clone());
        self.budget.leave();
        faults
    }

    fn resolve(&mut self, reader_id: Id, writer_id: Id, path: &str) -> Vec<Fault> {
        let reader = &self.reader.types[reader_id];
        let writer = &self.writer.types[writer_id];
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(written)) => {
                let branches = written.iter().enumerate();
                branches
                    .flat_map(|(i, branch)| self.pair(reader_id, *branch, &format!("{path}/{i}")))
                    .collect()
            }
            // One branch must read the writer's type. The branches' faults are not reported, so they get no path.
            (Kind::Union(read), _)
                if read
                    .iter()
                    .any(|branch| self.pair(*branch, writer_id, "").is_empty()) =>
            {
                Vec::new()
            }
            (Kind::Union(_), _) => vec![Rule::Branch.broken(
                path,
                format!("reader union lacking writer type: {}", upper(writer)),
            )],
            (Kind::Array(read), Kind::Array(written)) => {
                self.pair(*read, *written, &format!("{path}/items"))
            }
            (Kind::Map(read), Kind::Map(written)) => {
                self.pair(*read, *written, &format!("{path}/values"))
            }
            // Both are records, enums, fixed types or the same primitive. Only records have fields.
            _ if reader.keyword() == writer.keyword() => {
                let mut faults = own_faults(reader, writer, path);
                for (index, field) in reader.fields().iter().enumerate() {
                    faults.extend(self.field(
                        field,
                        index,
                        writer_id,
                        &format!("{path}/fields/{index}"),
                    ));
                }
                faults
            }
            _ if is_promoted(writer.keyword(), reader.keyword()) => Vec::new(),
            _ => {
                let detail = format!(
                    "reader type: {} not compatible with writer type: {}",
                    upper(reader),
                    upper(writer)
                );
                vec![Rule::Type.broken(path, detail)]
            }
        }
    }

    /// Compares the reader's field at `index` with its source in the writer's `record`.
    fn field(&mut self, field: &Field, index: usize, record: Id, path: &str) -> Vec<Fault> {
        let is_source = |written: &&Field| {
            written.name == field.name || field.notes.aliases.contains(&written.name)
        };
        let sources: Vec<_> = self.writer.types[record]
            .fields()
            .iter()
            .filter(is_source)
            .collect();

        let of = &self.reader.types[field.of];
        match sources[..] {
            [written] => self.pair(field.of, written.of, &format!("{path}/type")),
            [] if field.default.is_some() => Vec::new(),
            // Java reports a missing enum field against the whole record if the enum has a default.
            [] if matches!(
                of.kind,
                Kind::Enum {
                    default: Some(_),
                    ..
                }
            ) =>
            {
                self.pair(field.of, record, &format!("{path}/type"))
            }
            [] => vec![Rule::Default.broken(path, field.name.clone())],
            _ => {
                self.ambiguity.get_or_insert_with(|| {
                    let record = java::json(&self.writer.written_out(record).unwrap_or_default());
                    let field = format!("{} type:{} pos:{index}", field.name, upper(of));
                    format!("Reader record field {field} matches multiple fields in writer's schema {record}")
                });
                Vec::new()
            }
        }
    }
}

/// Compares the names, sizes and symbols of two types of one kind.
fn own_faults(reader: &Type, writer: &Type, path: &str) -> Vec<Fault> {
    let mut faults = Vec::new();
    // Avro compares names without their namespaces.
    let (_, read_name) = split(&reader.name);
    let (_, written_name) = split(&writer.name);
    if read_name != written_name && !reader.notes.aliases.contains(&writer.name) {
        faults.push(Rule::Name.broken(
            &format!("{path}/name"),
            format!("expected: {}", writer.name),
        ));
    }

    match (&reader.kind, &writer.kind) {
        (Kind::Fixed(read), Kind::Fixed(written)) if read != written => {
            faults.push(Rule::Size.broken(
                &format!("{path}/size"),
                format!("expected: {written}, found: {read}"),
            ));
        }
        (
            Kind::Enum {
                symbols: read,
                default: None,
            },
            Kind::Enum {
                symbols: written, ..
            },
        ) => {
            let [read, written] = [read, written]
                .map(|symbols| BTreeSet::from_iter(symbols.iter().map(String::as_str)));
            let missing: Vec<_> = written.difference(&read).copied().collect();
            if !missing.is_empty() {
                faults.push(Rule::Symbols.broken(
                    &format!("{path}/symbols"),
                    format!("[{}]", missing.join(", ")),
                ));
            }
        }
        _ => {}
    }
    faults
}

fn upper(of: &Type) -> String {
    of.keyword().to_uppercase()
}

#[derive(Clone, Copy)]
enum Rule {
    Type,
    Name,
    Size,
    Symbols,
    Branch,
    Default,
}

impl Rule {
    fn broken(self, path: &str, detail: String) -> Fault {
        Fault {
            rule: self,
            path: if path.is_empty() { "/" } else { path }.to_owned(),
            detail,
        }
    }
}

#[derive(Clone)]
struct Fault {
    rule: Rule,
    path: String,
    detail: String,
}

impl Fault {
    /// `reader` and `writer` are the words `new` and `old`, by the direction of the check.
    fn message(&self, Check { reader, writer, .. }: Check) -> String {
        let Self { rule, path, detail } = self;
        let differs = format!("in the {reader} schema does not match with the {writer} schema");
        let lacks = |what: &str| {
            format!("The {reader} schema is missing {what} at path '{path}' in the {writer} schema")
        };

        let (name, description) = match rule {
            Rule::Type => (
                "TYPE_MISMATCH",
                format!("The type (path '{path}') of a field {differs}"),
            ),
            Rule::Name => (
                "NAME_MISMATCH",
                format!("The name of the schema has changed (path '{path}')"),
            ),
            Rule::Size => (
                "FIXED_SIZE_MISMATCH",
                format!("The size of FIXED type field at path '{path}' {differs}"),
            ),
            Rule::Symbols => (
                "MISSING_ENUM_SYMBOLS",
                lacks(&format!("enum symbols '{detail}'")),
            ),
            Rule::Branch => ("MISSING_UNION_BRANCH", lacks("a type inside a union field")),
            Rule::Default => (
                "READER_FIELD_MISSING_DEFAULT_VALUE",
                format!(
                    "The field '{detail}' at path '{path}' in the {reader} schema has no default value \
                     and is missing in the {writer} schema"
                ),
            ),
        };
        format!("{{errorType:'{name}', description:'{description}', additionalInfo:'{detail}'}}")
    }
}
