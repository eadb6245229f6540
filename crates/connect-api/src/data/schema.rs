//! Schemas: a type with a name, a version, a default and whatever else describes it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, LazyLock};

use super::Value;
use super::label::Label;
use crate::Error;

/// The exception for a schema that cannot be built.
pub(crate) const SCHEMA_BUILDER: &str = "org.apache.kafka.connect.errors.SchemaBuilderException";

/// Name of the logical type for calendar days: an int32 of days since 1970.
pub const DATE: &str = "org.apache.kafka.connect.data.Date";
/// Name of the logical type for times of day: an int32 of milliseconds since midnight.
pub const TIME: &str = "org.apache.kafka.connect.data.Time";
/// Name of the logical type for moments: an int64 of milliseconds since 1970, UTC.
pub const TIMESTAMP: &str = "org.apache.kafka.connect.data.Timestamp";
/// Name of the logical type for exact decimals: bytes, with the parameter `scale`.
pub const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";

/// The physical type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[allow(missing_docs)]
pub enum Type {
    Int8,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Boolean,
    String,
    Bytes,
    Array,
    Map,
    Struct,
}

impl Type {
    /// Returns the type with this [name](Type::name).
    pub fn named(name: &str) -> Option<Self> {
        let numbers = [
            Self::Int8,
            Self::Int16,
            Self::Int32,
            Self::Int64,
            Self::Float32,
            Self::Float64,
        ];
        let others = [
            Self::Boolean,
            Self::String,
            Self::Bytes,
            Self::Array,
            Self::Map,
            Self::Struct,
        ];
        numbers
            .into_iter()
            .chain(others)
            .find(|kind| kind.name() == name)
    }

    /// Returns the name in lower case, as in `int32`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Int8 => "int8",
            Self::Int16 => "int16",
            Self::Int32 => "int32",
            Self::Int64 => "int64",
            Self::Float32 => "float32",
            Self::Float64 => "float64",
            Self::Boolean => "boolean",
            Self::String => "string",
            Self::Bytes => "bytes",
            Self::Array => "array",
            Self::Map => "map",
            Self::Struct => "struct",
        }
    }

    /// Whether it holds no other values.
    pub fn is_primitive(self) -> bool {
        !matches!(self, Self::Array | Self::Map | Self::Struct)
    }
}

impl fmt::Display for Type {
    /// Kafka's errors name types in capitals.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name().to_uppercase())
    }
}

/// A schema. Cheap to clone; its methods that take `self` build a changed one.
///
/// ```
/// use klamm_connect_api::data::Schema;
///
/// let person = Schema::structure()
///     .named("person")
///     .field("name", Schema::string())
///     .field("age", Schema::int32().optional());
/// assert_eq!(person.fields().len(), 2);
/// ```
#[derive(Clone)]
pub struct Schema(Arc<Definition>);

impl PartialEq for Schema {
    fn eq(&self, other: &Self) -> bool {
        self.is_same(other) || self.0 == other.0
    }
}

/// A field of a struct.
#[derive(Debug, Clone, PartialEq)]
pub struct Field {
    /// Its name.
    pub name: String,
    /// Its schema.
    pub schema: Schema,
}

#[derive(Debug, Clone, PartialEq)]
struct Definition {
    kind: Type,
    is_optional: bool,
    default: Option<Value>,
    name: Option<String>,
    version: Option<i32>,
    doc: Option<String>,
    parameters: BTreeMap<String, String>,
    parameter_order: Order,
    fields: Vec<Field>,
    /// One for each field.
    labels: Vec<Option<Label>>,
    /// Keys of a map.
    keys: Option<Schema>,
    /// Values of a map, items of an array.
    values: Option<Schema>,
}

/// The names of parameters as they were added. As in Java, the order does not count for equality.
#[derive(Debug, Clone, Default)]
struct Order(Vec<String>);

impl PartialEq for Order {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

macro_rules! primitives {
    ($($method:ident $kind:ident),*) => {
        $(
            #[doc = concat!("A required `", stringify!($method), "`.")]
            pub fn $method() -> Self {
                static SCHEMA: LazyLock<Schema> = LazyLock::new(|| Schema::new(Type::$kind));
                SCHEMA.clone()
            }
        )*
    };
}

impl Schema {
    primitives!(
        int8 Int8, int16 Int16, int32 Int32, int64 Int64, float32 Float32, float64 Float64, boolean Boolean,
        string String, bytes Bytes
    );

    /// Returns a required value of this type. Arrays and maps made like this say nothing of what
    /// they hold.
    pub fn new(kind: Type) -> Self {
        Self(Arc::new(Definition {
            kind,
            is_optional: false,
            default: None,
            name: None,
            version: None,
            doc: None,
            parameters: BTreeMap::new(),
            parameter_order: Order::default(),
            fields: Vec::new(),
            labels: Vec::new(),
            keys: None,
            values: None,
        }))
    }

    /// Returns a struct without fields; add them with [`Schema::field`].
    pub fn structure() -> Self {
        Self::new(Type::Struct)
    }

    /// Returns an array of such items.
    pub fn array(items: Self) -> Self {
        Self::new(Type::Array).changed(|definition| definition.values = Some(items))
    }

    /// Returns a map from such keys to such values.
    pub fn map(keys: Self, values: Self) -> Self {
        Self::new(Type::Map).changed(|definition| {
            definition.keys = Some(keys);
            definition.values = Some(values);
        })
    }

    /// Returns a calendar day; its values are [`Value::Date`].
    pub fn date() -> Self {
        Self::int32().named(DATE).version(1)
    }

    /// Returns a time of day; its values are [`Value::Time`].
    pub fn time() -> Self {
        Self::int32().named(TIME).version(1)
    }

    /// Returns a moment; its values are [`Value::Timestamp`].
    pub fn timestamp() -> Self {
        Self::int64().named(TIMESTAMP).version(1)
    }

    /// Returns an exact decimal with this many digits after the point; its values are
    /// [`Value::Decimal`].
    pub fn decimal(scale: i32) -> Self {
        Self::bytes()
            .named(DECIMAL)
            .version(1)
            .parameter("scale", scale.to_string())
    }

    /// Returns this schema with null allowed.
    #[must_use]
    pub fn optional(self) -> Self {
        self.set_optional(true)
    }

    /// Returns this schema with null allowed or not.
    #[must_use]
    pub fn set_optional(self, is_optional: bool) -> Self {
        self.changed(|definition| definition.is_optional = is_optional)
    }

    /// Returns this schema with a default, which replaces null.
    #[must_use]
    pub fn with_default(self, value: impl Into<Value>) -> Self {
        let value = value.into();
        self.changed(|definition| definition.default = Some(value))
    }

    /// Returns this schema with a name.
    #[must_use]
    pub fn named(self, name: impl Into<String>) -> Self {
        let name = name.into();
        self.changed(|definition| definition.name = Some(name))
    }

    /// Returns this schema with a version.
    #[must_use]
    pub fn version(self, version: i32) -> Self {
        self.changed(|definition| definition.version = Some(version))
    }

    /// Returns this schema with a description.
    #[must_use]
    pub fn doc(self, doc: impl Into<String>) -> Self {
        let doc = doc.into();
        self.changed(|definition| definition.doc = Some(doc))
    }

    /// Returns this schema with one more parameter.
    #[must_use]
    pub fn parameter(self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let name = name.into();
        let value = value.into();
        self.changed(|definition| {
            if definition.parameters.insert(name.clone(), value).is_none() {
                definition.parameter_order.0.push(name);
            }
        })
    }

    /// Returns this struct schema with one more field.
    #[must_use]
    pub fn field(self, name: impl Into<String>, schema: Self) -> Self {
        let name = name.into();
        self.changed(|definition| {
            definition.labels.push(Label::new(&name));
            definition.fields.push(Field { name, schema });
        })
    }

    /// Adds a field whose name comes from a user. Fails if the name is empty or taken.
    pub fn try_field(self, name: &str, schema: Self) -> Result<Self, Error> {
        if name.is_empty() {
            return Err(Error::of_class(SCHEMA_BUILDER, "fieldName cannot be null."));
        }
        if self.field_index(name).is_some() {
            let message = format!("Cannot create field because of field name duplication {name}");
            return Err(Error::of_class(SCHEMA_BUILDER, message));
        }
        Ok(self.field(name, schema))
    }

    /// Sets a default that comes from a user. Fails if it does not fit the schema.
    pub(crate) fn try_default(self, value: Value) -> Result<Self, Error> {
        let invalid =
            |error| Error::of_class(SCHEMA_BUILDER, "Invalid default value").caused_by(error);
        super::validate(None, &self, &value).map_err(invalid)?;
        Ok(if value.is_null() {
            self
        } else {
            self.with_default(value)
        })
    }

    /// Returns a map with such keys, whose values may be of any type.
    pub fn map_of_keys(keys: Self) -> Self {
        Self::new(Type::Map).changed(|definition| definition.keys = Some(keys))
    }

    /// Returns a required schema of this type with only the name, version, description and parameters of
    /// `self`.
    #[doc(hidden)]
    pub fn described_as(&self, kind: Type) -> Self {
        Self::new(kind).changed(|definition| {
            definition.name.clone_from(&self.0.name);
            definition.version = self.0.version;
            definition.doc.clone_from(&self.0.doc);
            definition.parameters.clone_from(&self.0.parameters);
            definition
                .parameter_order
                .clone_from(&self.0.parameter_order);
        })
    }

    /// Whether a struct belongs to this schema. A default was built before the schema that holds
    /// it, so its own schema differs.
    pub(crate) fn describes(&self, value: &super::Struct) -> bool {
        value.schema() == self || self.default_value().and_then(Value::as_struct) == Some(value)
    }

    fn changed(mut self, change: impl FnOnce(&mut Definition)) -> Self {
        change(Arc::make_mut(&mut self.0));
        self
    }

    /// Returns the physical type.
    pub fn kind(&self) -> Type {
        self.0.kind
    }

    /// Whether null is allowed.
    pub fn is_optional(&self) -> bool {
        self.0.is_optional
    }

    /// Returns the default, which replaces null.
    pub fn default_value(&self) -> Option<&Value> {
        self.0.default.as_ref()
    }

    /// Returns the name, which for logical types says what the value means.
    pub fn name(&self) -> Option<&str> {
        self.0.name.as_deref()
    }

    /// Returns the version, if it has one.
    pub fn schema_version(&self) -> Option<i32> {
        self.0.version
    }

    /// Returns the description.
    pub fn documentation(&self) -> Option<&str> {
        self.0.doc.as_deref()
    }

    /// Returns further properties, such as a decimal's `scale`.
    pub fn parameters(&self) -> &BTreeMap<String, String> {
        &self.0.parameters
    }

    /// Returns the parameters in the order in which they were added, which for an enum is that of
    /// its symbols.
    pub fn parameters_in_order(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .parameter_order
            .0
            .iter()
            .map(|name| (name.as_str(), self.0.parameters[name].as_str()))
    }

    /// Returns the fields of a struct, in their order.
    pub fn fields(&self) -> &[Field] {
        &self.0.fields
    }

    pub(crate) fn labels(&self) -> &[Option<Label>] {
        &self.0.labels
    }

    /// Returns the index of the field of this name in a struct.
    pub fn field_index(&self, name: &str) -> Option<usize> {
        self.0.fields.iter().position(|field| field.name == name)
    }

    /// Returns the schema of the field of this name.
    pub fn field_schema(&self, name: &str) -> Option<&Self> {
        self.field_index(name)
            .map(|index| &self.0.fields[index].schema)
    }

    /// Returns the schema of a map's keys.
    pub fn key_schema(&self) -> Option<&Self> {
        self.0.keys.as_ref()
    }

    /// Returns the schema of a map's values or an array's items.
    pub fn value_schema(&self) -> Option<&Self> {
        self.0.values.as_ref()
    }

    /// Whether both are the same object, so that anything derived from one holds for the other.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns the digits after the point of a decimal schema.
    pub fn scale(&self) -> Option<i32> {
        self.0.parameters.get("scale")?.parse().ok()
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind().name())?;
        if let Some(name) = self.name() {
            write!(f, " {name}")?;
        }
        if !self.fields().is_empty() {
            f.debug_map()
                .entries(
                    self.fields()
                        .iter()
                        .map(|field| (&field.name, &field.schema)),
                )
                .finish()?;
        }
        f.write_str(if self.is_optional() { "?" } else { "" })
    }
}
