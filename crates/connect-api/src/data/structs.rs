//! Structs: values for the fields of a schema.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use super::{Schema, Value, validate};
use crate::Error;

/// Values for the fields of a struct schema, in its order.
///
/// ```
/// use klamm_connect_api::data::{Schema, Struct};
///
/// let schema = Schema::structure().field("name", Schema::string()).field("age", Schema::int32());
/// let person = Struct::new(&schema).with("name", "Ada")?.with("age", 36)?;
/// assert_eq!(person.get("age").and_then(|age| age.as_i64()), Some(36));
/// # Ok::<(), klamm_connect_api::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq)]
pub struct Struct {
    schema: Schema,
    values: Values,
}

#[derive(Clone)]
enum Values {
    Own(Vec<Value>),
    /// They are copied before a change.
    Shared(Arc<[Value]>),
}

impl Deref for Values {
    type Target = [Value];

    fn deref(&self) -> &[Value] {
        match self {
            Self::Own(values) => values,
            Self::Shared(values) => values,
        }
    }
}

impl Values {
    fn into_vec(self) -> Vec<Value> {
        match self {
            Self::Own(values) => values,
            Self::Shared(values) => values.to_vec(),
        }
    }

    fn set(&mut self, index: usize, value: Value) {
        let mut values = std::mem::replace(self, Self::Own(Vec::new())).into_vec();
        values[index] = value;
        *self = Self::Own(values);
    }
}

impl PartialEq for Values {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl fmt::Debug for Values {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl Struct {
    /// Returns a struct whose fields are all null.
    pub fn new(schema: &Schema) -> Self {
        Self {
            schema: schema.clone(),
            values: Values::Own(vec![Value::Null; schema.fields().len()]),
        }
    }

    /// Returns a struct with these values, which must be as many as the schema has fields. They are
    /// not validated.
    pub fn from_values(schema: &Schema, values: Vec<Value>) -> Self {
        assert_eq!(
            schema.fields().len(),
            values.len(),
            "a struct needs one value for each field"
        );
        Self {
            schema: schema.clone(),
            values: Values::Own(values),
        }
    }

    /// Returns an equal struct whose clones share its values, for one that many records repeat.
    #[doc(hidden)]
    #[must_use]
    pub fn into_shared(self) -> Self {
        Self {
            schema: self.schema,
            values: Values::Shared(self.values.into_vec().into()),
        }
    }

    pub(crate) fn is_shared(&self) -> bool {
        matches!(self.values, Values::Shared(_))
    }

    /// Whether both are unchanged clones of one [shared](Self::into_shared) struct.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        matches!((&self.values, &other.values), (Values::Shared(own), Values::Shared(other)) if Arc::ptr_eq(own, other))
    }

    /// Returns this struct with the field set.
    pub fn with(mut self, field: &str, value: impl Into<Value>) -> Result<Self, Error> {
        self.put(field, value)?;
        Ok(self)
    }

    /// Sets a field. Fails if there is no such field or the value does not fit its schema.
    pub fn put(&mut self, field: &str, value: impl Into<Value>) -> Result<(), Error> {
        let value = value.into();
        let index = self.schema.field_index(field);
        let index =
            index.ok_or_else(|| Error::data(format!("{field} is not a valid field name")))?;
        validate(Some(field), &self.schema.fields()[index].schema, &value)?;
        self.values.set(index, value);
        Ok(())
    }

    /// Returns the schema.
    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Returns all values in the order of the fields, null where nothing was set.
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    /// Returns all values in the order of the fields.
    pub fn into_values(self) -> Vec<Value> {
        self.values.into_vec()
    }

    /// Returns a field's value, or its schema's default if it is null. `None` if there is no such
    /// field.
    pub fn get(&self, field: &str) -> Option<&Value> {
        self.schema
            .field_index(field)
            .map(|index| self.value_at(index))
    }

    /// Returns a field's value as it was set. `None` if there is no such field.
    pub fn get_without_default(&self, field: &str) -> Option<&Value> {
        self.schema
            .field_index(field)
            .map(|index| &self.values[index])
    }

    /// Returns the value of the field at this index, or its schema's default if it is null.
    pub fn value_at(&self, index: usize) -> &Value {
        match &self.values[index] {
            Value::Null => self.schema.fields()[index]
                .schema
                .default_value()
                .unwrap_or(&Value::Null),
            value => value,
        }
    }

    /// Fails if a required field is null.
    pub fn validate(&self) -> Result<(), Error> {
        for (field, value) in self.schema.fields().iter().zip(self.values()) {
            if value.is_null()
                && (field.schema.is_optional() || field.schema.default_value().is_some())
            {
                continue;
            }
            validate(Some(&field.name), &field.schema, value)?;
        }
        Ok(())
    }
}
