//! Records as processors see them, and their headers.

/// A header: a name, which may repeat, and a value, which may be null.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The name.
    pub name: String,
    /// The value; an empty value is not the same as none.
    pub value: Option<Vec<u8>>,
}

/// A record's headers, in the order in which they were added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Headers(Vec<Header>);

impl Headers {
    /// No headers.
    pub const NONE: &'static Headers = &Headers(Vec::new());

    /// Appends a header; others of the same name stay.
    pub fn add(&mut self, name: impl Into<String>, value: Option<&[u8]>) {
        self.0.push(Header {
            name: name.into(),
            value: value.map(<[u8]>::to_vec),
        });
    }

    /// Removes all headers of the name.
    pub fn remove(&mut self, name: &str) {
        self.0.retain(|header| header.name != name);
    }

    /// Returns the last header of the name: the one that counts if a name repeats.
    pub fn last(&self, name: &str) -> Option<&Header> {
        self.0.iter().rev().find(|header| header.name == name)
    }

    /// All headers in order.
    pub fn iter(&self) -> std::slice::Iter<'_, Header> {
        self.0.iter()
    }

    /// Number of headers.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'h> IntoIterator for &'h Headers {
    type Item = &'h Header;
    type IntoIter = std::slice::Iter<'h, Header>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl FromIterator<Header> for Headers {
    fn from_iter<I: IntoIterator<Item = Header>>(headers: I) -> Self {
        Self(headers.into_iter().collect())
    }
}

/// A record on its way through the topology. It borrows key, value and headers, so that an operator
/// that keeps them passes them on without a copy.
#[derive(Debug)]
pub struct Record<'r, K, V> {
    /// The key; `None` is a null key.
    pub key: Option<&'r K>,
    /// The value; `None` is a null value.
    pub value: Option<&'r V>,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    /// The headers.
    pub headers: &'r Headers,
}

impl<K, V> Clone for Record<'_, K, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K, V> Copy for Record<'_, K, V> {}

impl<'r, K, V> Record<'r, K, V> {
    /// A record without headers.
    pub fn new(key: Option<&'r K>, value: Option<&'r V>, timestamp: i64) -> Self {
        Self {
            key,
            value,
            timestamp,
            headers: Headers::NONE,
        }
    }

    /// The same record with another key.
    pub fn with_key<'n, K2>(self, key: Option<&'n K2>) -> Record<'n, K2, V>
    where
        'r: 'n,
    {
        Record {
            key,
            value: self.value,
            timestamp: self.timestamp,
            headers: self.headers,
        }
    }

    /// The same record with another value.
    pub fn with_value<'n, V2>(self, value: Option<&'n V2>) -> Record<'n, K, V2>
    where
        'r: 'n,
    {
        Record {
            key: self.key,
            value,
            timestamp: self.timestamp,
            headers: self.headers,
        }
    }

    /// The same record with another timestamp.
    pub fn with_timestamp(self, timestamp: i64) -> Self {
        Self { timestamp, ..self }
    }

    /// The same record with other headers.
    pub fn with_headers<'n>(self, headers: &'n Headers) -> Record<'n, K, V>
    where
        'r: 'n,
    {
        Record {
            key: self.key,
            value: self.value,
            timestamp: self.timestamp,
            headers,
        }
    }
}
