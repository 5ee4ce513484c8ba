//! Values that JSON shows as a string, and that reach a template's filters with their type.

use std::fmt::{Debug, Display};
use std::sync::Arc;

use minijinja::value::{Object, ObjectRepr, Value, serializing_for_value};
use serde::{Serialize as _, Serializer};

#[derive(Debug)]
struct Typed<T>(T);

impl<T: Debug + Send + Sync> Object for Typed<T> {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }
}

/// Templates receive the value itself; all other formats receive its text.
pub fn serialize<T, S>(value: &T, serializer: S) -> Result<S::Ok, S::Error>
where
    T: Clone + Debug + Display + Send + Sync + 'static,
    S: Serializer,
{
    if serializing_for_value() {
        Value::from_object(Typed(value.clone())).serialize(serializer)
    } else {
        serializer.collect_str(value)
    }
}

/// The value that [`serialize`] has passed to a template, if it has this type.
pub fn read<T: 'static>(value: &Value) -> Option<&T> {
    value.downcast_object_ref::<Typed<T>>().map(|it| &it.0)
}
