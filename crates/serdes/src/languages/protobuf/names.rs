//! Finds the declaration that a name means, from the innermost scope outwards. Full names and scopes begin
//! with a dot.

use std::collections::HashMap;

use super::{Block, Field, File, Protobuf};

#[derive(Default)]
pub(super) struct Names<'a> {
    types: HashMap<String, DeclaredType<'a>>,
    extensions: HashMap<String, &'a Field>,
}

/// A message or an enum.
pub(super) struct DeclaredType<'a> {
    pub(super) block: &'a Block,
    /// The full name without the package.
    pub(super) local_name: String,
    pub(super) is_enum: bool,
    pub(super) is_imported: bool,
}

impl<'a> Names<'a> {
    pub(super) fn of(schema: &'a Protobuf) -> Self {
        let mut names = Self::default();
        let imported = schema.imported.iter().map(|(_, file)| (&**file, true));
        for (file, is_imported) in imported.chain([(&schema.file, false)]) {
            names.add(&file.top, &file.scope(), "", is_imported);
        }
        names
    }

    fn add(&mut self, outer: &'a Block, package: &str, scope: &str, is_imported: bool) {
        for field in outer.extends.iter().flat_map(|extend| &extend.fields) {
            self.extensions
                .insert(format!("{package}{scope}.{}", field.name), field);
        }

        let messages = outer
            .messages
            .iter()
            .chain(outer.groups.iter().map(|(_, group)| group));
        for (block, is_enum) in messages
            .map(|message| (message, false))
            .chain(outer.enums.iter().map(|enumeration| (enumeration, true)))
        {
            let local_name = format!("{scope}.{}", block.name);
            self.add(block, package, &local_name, is_imported);
            self.types.insert(
                format!("{package}{local_name}"),
                DeclaredType {
                    block,
                    local_name,
                    is_enum,
                    is_imported,
                },
            );
        }
    }

    /// Returns a type with its full name.
    pub(super) fn find(&self, scope: &str, name: &str) -> Option<(&String, &DeclaredType<'a>)> {
        resolve(&self.types, scope, name)
    }

    /// Returns the field behind a custom option, with its full name.
    pub(super) fn find_extension(&self, scope: &str, name: &str) -> Option<(&String, &&'a Field)> {
        resolve(&self.extensions, scope, name)
    }
}

fn resolve<'t, T>(
    table: &'t HashMap<String, T>,
    scope: &str,
    name: &str,
) -> Option<(&'t String, &'t T)> {
    let mut scopes = std::iter::successors(Some(scope), |scope| Some(scope.rsplit_once('.')?.0));
    table
        .get_key_value(name)
        .or_else(|| scopes.find_map(|scope| table.get_key_value(&format!("{scope}.{name}"))))
}

impl File {
    pub(super) fn scope(&self) -> String {
        if self.top.name.is_empty() {
            String::new()
        } else {
            format!(".{}", self.top.name)
        }
    }
}
