//! Maps: pairs of values, which maps of one form may share.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use super::Value;

/// Pairs of keys and values, in the order in which they were put in. Two maps are equal if they hold the same
/// pairs.
///
/// ```
/// use klamm_connect_api::data::Map;
///
/// let offset = Map::from([("file", "a.log".into()), ("line", 7.into())]);
/// assert_eq!(offset.get("line").and_then(|line| line.as_i64()), Some(7));
/// ```
#[derive(Clone, Default)]
pub struct Map(Pairs);

#[derive(Clone)]
enum Pairs {
    Own(Vec<(Value, Value)>),
    /// See [`MapModel::with`].
    Like(MapModel, Box<[Value]>),
}

/// The form of many maps, such as the offsets of a source's records. They share its keys, and cost one allocation.
#[derive(Clone)]
pub struct MapModel(Arc<Vec<(Value, Value)>>);

impl MapModel {
    /// Returns a model with the pairs of this map.
    pub fn new(map: Map) -> Self {
        Self(Arc::new(map.into_pairs()))
    }

    /// Returns the model with other values for its first keys. Null keeps the model's value.
    pub fn with(&self, values: impl Into<Box<[Value]>>) -> Map {
        let values = values.into();
        assert!(values.len() <= self.0.len(), "each value needs a key");
        Map(Pairs::Like(self.clone(), values))
    }
}

impl Map {
    /// Returns an empty map.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the value of this text key.
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.iter()
            .find(|(known, _)| known.as_str() == Some(key))
            .map(|(_, value)| value)
    }

    /// Returns the value of this key.
    pub fn get_value(&self, key: &Value) -> Option<&Value> {
        self.iter()
            .find(|(known, _)| *known == key)
            .map(|(_, value)| value)
    }

    /// Sets a value and returns the one that it replaces.
    pub fn insert(&mut self, key: impl Into<Value>, value: impl Into<Value>) -> Option<Value> {
        let key = key.into();
        let value = value.into();
        let pairs = self.own();
        match pairs.iter_mut().find(|(known, _)| *known == key) {
            Some((_, old)) => Some(std::mem::replace(old, value)),
            None => {
                pairs.push((key, value));
                None
            }
        }
    }

    /// Removes and returns the value of this text key.
    pub fn remove(&mut self, key: &str) -> Option<Value> {
        let index = self
            .iter()
            .position(|(known, _)| known.as_str() == Some(key))?;
        Some(self.own().remove(index).1)
    }

    /// Collects pairs whose keys may repeat: a key keeps its first position and its last value.
    pub fn merged(pairs: impl IntoIterator<Item = (Value, Value)>) -> Self {
        /// Up to this many pairs, a search is faster than an index.
        const SEARCHED_MAX: usize = 32;
        let pairs: Vec<_> = pairs.into_iter().collect();
        let is_small = pairs.len() <= SEARCHED_MAX;

        let mut map = Self(Pairs::Own(Vec::with_capacity(pairs.len())));
        let mut places = HashMap::new();
        for (key, value) in pairs {
            if is_small {
                map.insert(key, value);
                continue;
            }
            let place = *places.entry(format!("{key:?}")).or_insert(map.len());
            match map.own().get_mut(place) {
                Some((_, earlier)) => *earlier = value,
                None => map.own().push((key, value)),
            }
        }
        map
    }

    /// Sorts the pairs as a Java `HashMap` does. The order decides the bytes of a key, and so its partition.
    #[must_use]
    pub fn in_java_order(self) -> Self {
        self.in_hash_order(16)
    }

    /// Sorts the pairs as a Java `HashMap` of this initial capacity does.
    pub(crate) fn in_hash_order(mut self, capacity: usize) -> Self {
        let buckets = capacity
            .max((self.len() * 4).div_ceil(3))
            .next_power_of_two();
        self.own().sort_by_cached_key(|(key, _)| {
            let hash = match key.as_str() {
                Some(text) => text.encode_utf16().fold(0u32, |hash, unit| {
                    hash.wrapping_mul(31).wrapping_add(unit.into())
                }),
                None => key.as_i64().unwrap_or(0) as u32,
            };
            (hash ^ (hash >> 16)) as usize % buckets
        });
        self
    }

    /// Returns all pairs in their order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Value, &Value)> {
        let (pairs, values) = self.parts();
        pairs.iter().enumerate().map(|(index, (key, value))| {
            (
                key,
                values
                    .get(index)
                    .filter(|own| !own.is_null())
                    .unwrap_or(value),
            )
        })
    }

    /// Returns the number of pairs.
    pub fn len(&self) -> usize {
        self.parts().0.len()
    }

    /// Whether there are no pairs.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the pairs, and the values that replace theirs.
    fn parts(&self) -> (&[(Value, Value)], &[Value]) {
        match &self.0 {
            Pairs::Own(pairs) => (pairs, &[]),
            Pairs::Like(model, values) => (&model.0, values),
        }
    }

    /// Ends the sharing of the pairs.
    fn own(&mut self) -> &mut Vec<(Value, Value)> {
        if let Pairs::Like(..) = self.0 {
            *self = self
                .iter()
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect();
        }
        let Pairs::Own(pairs) = &mut self.0 else {
            unreachable!("the pairs were copied")
        };
        pairs
    }

    fn into_pairs(mut self) -> Vec<(Value, Value)> {
        std::mem::take(self.own())
    }
}

impl Default for Pairs {
    fn default() -> Self {
        Self::Own(Vec::new())
    }
}

impl fmt::Debug for Map {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Map")
            .field(&Vec::from_iter(self.iter()))
            .finish()
    }
}

impl PartialEq for Map {
    fn eq(&self, other: &Self) -> bool {
        if let (Pairs::Like(model, values), Pairs::Like(other_model, other_values)) =
            (&self.0, &other.0)
            && Arc::ptr_eq(&model.0, &other_model.0)
            && values == other_values
        {
            return true;
        }
        self.len() == other.len()
            && self
                .iter()
                .all(|(key, value)| other.get_value(key) == Some(value))
    }
}

impl<const N: usize> From<[(&str, Value); N]> for Map {
    fn from(pairs: [(&str, Value); N]) -> Self {
        pairs
            .into_iter()
            .map(|(key, value)| (Value::from(key), value))
            .collect()
    }
}

/// Keys are taken to be different from each other.
impl FromIterator<(Value, Value)> for Map {
    fn from_iter<I: IntoIterator<Item = (Value, Value)>>(pairs: I) -> Self {
        Self(Pairs::Own(pairs.into_iter().collect()))
    }
}

impl IntoIterator for Map {
    type Item = (Value, Value);
    type IntoIter = std::vec::IntoIter<(Value, Value)>;

    fn into_iter(self) -> Self::IntoIter {
        self.into_pairs().into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_from_a_model_is_like_any_other() {
        let plain = |b: i32| Map::from([("a", 1.into()), ("b", b.into()), ("c", 3.into())]);
        let model = MapModel::new(plain(2));
        let mut map = model.with([Value::Null, 7.into()]);
        assert_eq!(
            (&map, map.get("b"), map.len()),
            (&plain(7), Some(&7.into()), 3)
        );
        assert_eq!(format!("{map:?}"), format!("{:?}", plain(7)));
        assert_eq!(Map::from_iter(map.clone()), plain(7));
        assert_ne!(map, model.with([]));
        assert_eq!(map.insert("b", 8), Some(7.into()));
        assert_eq!((map, model.with([])), (plain(8), plain(2)));
    }
}
