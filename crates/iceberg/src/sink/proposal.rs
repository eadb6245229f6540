//! Decides which columns a table gains for a record. A record that would not fit even then changes nothing.

use std::collections::HashSet;

use klamm_connect_api::{Error, SinkRecord};

use super::settings::Settings;
use crate::format::schema::{Field, Type};
use crate::limits::SAMPLE_RECORDS;
use crate::records::Change;
use crate::records::evolve::{self, NeededColumns};
use crate::records::shape::Shape;

pub(super) struct Proposal<'p> {
    pub(super) settings: &'p Settings,
    /// Without columns if there is no table yet.
    pub(super) shape: &'p Shape,
    pub(super) change: &'p Change<'p>,
    /// The change's record and those after it, which help to find the types of new columns.
    pub(super) records: &'p [SinkRecord],
}

impl Proposal<'_> {
    /// Returns the columns that the change needs, or `None` if the table has them.
    pub(super) fn wanted(&self) -> Result<Option<NeededColumns>, Error> {
        // Without `schema.evolve`, only a new table gets columns.
        let may_grow = self.settings.evolves || self.shape.schema.fields.is_empty();
        let own = if may_grow {
            self.own_columns()
        } else {
            Ok(NeededColumns::default())
        };
        let (wanted, changed) = own.and_then(|own| self.tried(own)).or_else(|error| {
            // The record does not fit even with its own columns. A rescue column can take the values that fit no
            // other.
            if self.shape.declared.rescue.is_none() {
                return Err(error);
            }
            // The record's new fields still get columns, unless the table can have no more.
            let rescuing = |wanted: NeededColumns| {
                self.tried(NeededColumns {
                    needs_rescue: true,
                    ..wanted
                })
            };
            let growing = if may_grow {
                self.own_columns().and_then(rescuing).ok()
            } else {
                None
            };
            // The last resort adds only the rescue column, which is not enough for a new table.
            growing
                .or_else(|| {
                    if self.shape.schema.fields.is_empty() {
                        return None;
                    }
                    rescuing(NeededColumns::default()).ok()
                })
                .ok_or(error)
        })?;

        if changed == *self.shape {
            return Ok(None);
        }
        // The schema of a MongoDB document is made from that one document, so its types are guessed too.
        let is_guessed =
            (!wanted.is_from_schema || self.change.is_document()) && !wanted.found.is_empty();
        Ok(Some(if is_guessed {
            self.sampled(wanted)
        } else {
            wanted
        }))
    }

    fn own_columns(&self) -> Result<NeededColumns, Error> {
        Ok(NeededColumns {
            declared: self.settings.declared.columns.clone(),
            found: self.change.columns()?,
            is_from_schema: self.change.schemas()[1].is_some(),
            needs_rescue: false,
            is_event: self.change.is_event,
            // A copy's table has its definition before it gets a record.
            fields: if self.settings.copy.is_none() {
                self.change.fields()
            } else {
                None
            },
        })
    }

    /// Returns the columns with the shape that they lead to, if the change fits that.
    fn tried(&self, wanted: NeededColumns) -> Result<(NeededColumns, Shape), Error> {
        let changed = wanted.applied_to(self.shape)?;
        self.change
            .write(&changed, wanted.needs_rescue, &mut Vec::new())?;
        Ok((wanted, changed))
    }

    /// One record says little about plain JSON: 10 may be followed by 10.5, and an empty array by a full one. The
    /// fields of the later records are added in the same step, which spares the table a schema for each.
    fn sampled(&self, own: NeededColumns) -> NeededColumns {
        // A later record whose columns cannot be inferred adds none. It gets its error in its own turn.
        let mut all = own.clone();
        self.for_later(|other| evolve::unite(&mut all.found, other.columns().unwrap_or_default()));

        // The columns to keep are the first record's, and the top-level ones that `partition.by` needs.
        let mut kept = own.found.clone();
        let partitioned: HashSet<&str> = self
            .settings
            .partitioning
            .iter()
            .filter_map(|(name, _)| name.split('.').next())
            .collect();
        if self.settings.evolves
            && let Ok(widest) = all.applied_to(self.shape)
        {
            // Fields that the first record lacks become columns only with a record that fits.
            let allows_rescue = false;
            self.for_later(|other| {
                if other.has_value() && other.write(&widest, allows_rescue, &mut Vec::new()).is_ok()
                {
                    evolve::unite(&mut kept, other.columns().unwrap_or_default());
                }
            });
            all.found.retain_mut(|field| {
                partitioned.contains(field.name.as_str()) || narrow_field(field, &kept)
            });
        } else {
            // The nested fields of all records stay, since a table that does not evolve cannot gain them later.
            all.found.retain(|field| {
                partitioned.contains(field.name.as_str())
                    || kept.iter().any(|known| known.name == field.name)
            });
        }

        // The sampled columns count only if the first record fits them, and they still change the table.
        match self.tried(all) {
            Ok((all, changed)) if changed != *self.shape => all,
            _ => own,
        }
    }

    fn for_later(&self, mut visit: impl FnMut(&Change<'_>)) {
        let has_events = self.shape.has_events.or(Some(self.change.is_event));
        let mut tapes = Default::default();
        for record in self.records.iter().take(SAMPLE_RECORDS).skip(1) {
            if let Ok(Some(other)) = self.settings.shaping.change(record, has_events, &mut tapes) {
                visit(&other);
            }
        }
    }
}

/// Removes the nested fields that the field of the same name in `kept` lacks. Returns false if there is no such field.
fn narrow_field(field: &mut Field, kept: &[Field]) -> bool {
    let Some(known) = kept.iter().find(|known| known.name == field.name) else {
        return false;
    };
    narrow_type(&mut field.of, &known.of);
    true
}

fn narrow_type(of: &mut Type, kept: &Type) {
    match (of, kept) {
        (Type::Struct(fields), Type::Struct(kept)) => {
            fields.retain_mut(|field| narrow_field(field, kept))
        }
        (Type::List(element), Type::List(kept)) => narrow_type(&mut element.of, &kept.of),
        _ => {}
    }
}
