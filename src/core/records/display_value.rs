//! A record's fields as plain values for display: with the names of the record table, without secrets.

use crate::base::ids::{BrokerId, Uuid, base64};

/// The value of a field.
#[derive(Clone, Debug, PartialEq)]
pub enum FieldValue {
    /// Null, or a secret.
    Nothing,
    /// A boolean.
    Bool(bool),
    /// An integer.
    Number(i64),
    /// A floating-point number.
    Float(f64),
    /// A string, or an id in Kafka's text form.
    Text(String),
    /// An array.
    List(Vec<Self>),
    /// A struct: its fields by name.
    Fields(Vec<(&'static str, Self)>),
}

impl From<bool> for FieldValue {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

macro_rules! numbers {
    ($($ty:ty)*) => { $(
        impl From<$ty> for FieldValue {
            fn from(value: $ty) -> Self {
                Self::Number(i64::from(value))
            }
        }
    )* };
}
numbers!(i8 i16 u16 i32 i64);

impl From<f64> for FieldValue {
    fn from(value: f64) -> Self {
        Self::Float(value)
    }
}

impl From<BrokerId> for FieldValue {
    fn from(value: BrokerId) -> Self {
        Self::Number(i64::from(value.0))
    }
}

impl From<Uuid> for FieldValue {
    fn from(value: Uuid) -> Self {
        Self::Text(base64(value).to_string())
    }
}
