//! Methods whose bodies are compiled once, in this crate.
//!
//! The compiler generates the body of an `async fn` again in every crate and codegen unit that awaits it,
//! with all that the body awaits. [`erased!`] keeps a method's signature, and moves its body behind a plain
//! function that returns a boxed future. That costs one allocation for each call, so it is for calls that
//! wait for the network anyway, and not for the path of a record.

use std::marker::PhantomData;

/// A method's arguments. The reference tells the compiler that all their elided lifetimes outlive `'a`.
pub(crate) struct Arguments<'a, T>(pub(crate) T, pub(crate) PhantomData<&'a T>);

/// Takes an `impl` of `async` methods on `&self` without type parameters. rustfmt formats the methods only
/// in parentheses and behind a doc comment; a bare `impl` looks like a type to it.
macro_rules! erased {
    ($(#[$heading:meta])+ impl $owner:ty {$(
        $(#[$attribute:meta])*
        $visibility:vis async fn $name:ident(&$this:ident $(, $argument:ident: $type:ty)* $(,)?)
            -> $output:ty $body:block
    )*}) => {
        $(#[$heading])+
        impl $owner {$(
            $(#[$attribute])*
            $visibility async fn $name(&$this $(, $argument: $type)*) -> $output {
                use $crate::erased::Arguments;

                // Only a method can have the `self` that the body uses.
                trait Body {
                    async fn body(&self $(, $argument: $type)*) -> $output;
                }

                impl Body for $owner {
                    async fn body(&$this $(, $argument: $type)*) -> $output $body
                }

                #[inline(never)]
                fn boxed<'a>(
                    owner: &'a $owner,
                    Arguments(($($argument,)*), _): Arguments<'a, ($($type,)*)>,
                ) -> std::pin::Pin<Box<dyn Future<Output = $output> + Send + 'a>> {
                    Box::pin(owner.body($($argument),*))
                }

                boxed($this, Arguments(($($argument,)*), std::marker::PhantomData)).await
            }
        )*}
    };
}

pub(crate) use erased;
