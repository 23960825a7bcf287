//! Macros that generate structs, defaults and codecs from the rows of the record table.
//!
//! # How to read the table
//!
//! ```text
//! 3 Partition PartitionRecord 0..=2 {          number, variant of Record, struct, versions
//!     0+         partition_id: i32 = -1,       since version 0; Kafka's default where not zero
//!     1+         directories: Vec<Uuid>,       since version 1
//!     2+ (tag 1) last_known_elr: Option<Vec<BrokerId>>,
//! }                                            a tagged field; Option: Kafka says nullable
//! ```
//!
//! Untagged rows are in wire order, tagged ones by increasing tag. A row defines the struct's field, its
//! default, its position in the encoding, and a [`FieldSchema`], which `tests/it/schemas.rs` compares with
//! Kafka's schema files. All records are flexible in every version, so there is only one encoding: fields,
//! then the tagged section.
//!
//! **Unknown tags** are skipped. Kafka keeps them in its structs, but not in its image or its snapshots, so
//! they exist only in the batch that carries them; and YAKt stores and sends a batch with its original bytes.

use super::field_codec::{FieldCodec, MessageCodec};

/// The schema of one field.
#[derive(Clone, Copy, Debug)]
pub struct FieldSchema {
    /// Name of the field, snake-cased.
    pub field: &'static str,
    /// Kafka's name of its type.
    pub type_name: fn() -> String,
    /// The first version that has it; all later versions have it, too.
    pub since: i16,
    /// Its tag, if it is a tagged field.
    pub tag: Option<u32>,
    /// The encoded default; for a nullable field, the single byte 0 means null.
    pub default: fn() -> Vec<u8>,
    /// Whether the field may be null.
    pub nullable: bool,
}

/// The schema of one struct: a record, or an element of an array.
#[derive(Clone, Copy, Debug)]
pub struct Schema {
    /// Kafka's name, for example `PartitionRecord`.
    pub name: &'static str,
    /// Number of the record; an element has none.
    pub key: Option<i16>,
    /// The highest version, counted from 0.
    pub version_max: i16,
    /// Its fields.
    pub rows: &'static [FieldSchema],
}

/// The encoded default; the version does not matter, because no default has elements.
pub(super) fn encoded_default<T: FieldCodec>(value: &T) -> Vec<u8> {
    let mut out = bytes::BytesMut::new();
    value.write(0, &mut out);
    out.to_vec()
}

/// Whether a type can be null.
pub(super) trait Nullable {
    const NULLABLE: bool;
}
impl<T> Nullable for Option<T> {
    const NULLABLE: bool = true;
}
macro_rules! never_null {
    ($($ty:ty),*) => { $( impl Nullable for $ty { const NULLABLE: bool = false; } )* };
}
never_null!(
    bool,
    i8,
    i16,
    u16,
    i32,
    i64,
    f64,
    String,
    crate::base::ids::BrokerId,
    crate::base::ids::Secret,
    crate::base::ids::Uuid
);
impl<T> Nullable for Vec<T> {
    const NULLABLE: bool = false;
}
impl<M: MessageCodec> Nullable for M {
    const NULLABLE: bool = false;
}

/// The given default, or else the type's zero.
macro_rules! or_zero {
    () => {
        Default::default()
    };
    ($default:expr) => {
        $default
    };
}

/// The tag of a row, if it has one.
macro_rules! tag_of {
    () => {
        None::<u32>
    };
    ($tag:literal) => {
        Some($tag)
    };
}

/// Generates one struct with its defaults and its codec.
macro_rules! message {
    (
        $(#[$about:meta])*
        $name:ident 0..=$version_max:literal {
            $( $(#[$note:meta])* $since:literal + $((tag $tag:literal))? $field:ident : $ty:ty $(= $default:expr)? ),* $(,)?
        }
    ) => {
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $(
                #[doc = concat!("`", stringify!($field), "` in Kafka's schema, since version ", $since, ".")]
                $(#[$note])*
                pub $field: $ty,
            )*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $( $field: or_zero!($($default)?), )* }
            }
        }

        #[allow(
            unused_variables, unused_mut, clippy::float_cmp,
            reason = "not every struct has fields, tags or numbers"
        )]
        impl MessageCodec for $name {
            const SCHEMA: Schema = Schema {
                name: stringify!($name),
                key: None,
                version_max: $version_max,
                rows: &[ $( FieldSchema {
                    field: stringify!($field),
                    type_name: <$ty as FieldCodec>::type_name,
                    since: $since,
                    tag: tag_of!($($tag)?),
                    default: || record_macros::encoded_default(&Self::default().$field),
                    nullable: <$ty as Nullable>::NULLABLE,
                }, )* ],
            };

            fn check_encodable(&self, version: i16) -> Result<(), EncodeError> {
                let default = Self::default();
                $(
                    if version >= $since {
                        let checked = FieldCodec::check_encodable(&self.$field, version);
                        checked.map_err(|error| error.with_field_context(stringify!($field)))?;
                    } else if self.$field != default.$field {
                        let text = concat!(stringify!($field), " is set, but needs version ", $since);
                        return Err(EncodeError::new(text));
                    }
                )*
                Ok(())
            }

            fn encoded_size(&self, version: i16) -> usize {
                let default = Self::default();
                let mut size = 0;
                let mut tags = 0;
                $(
                    match tag_of!($($tag)?) {
                        _ if version < $since => {}
                        None => size += FieldCodec::encoded_size(&self.$field, version),
                        Some(_) if self.$field == default.$field => {}
                        Some(tag) => {
                            tags += 1;
                            size += field_codec::tagged_field_size(tag, &self.$field, version);
                        }
                    }
                )*
                size + field_codec::unsigned_varint_size(tags)
            }

            fn write(&self, version: i16, out: &mut bytes::BytesMut) {
                let default = Self::default();
                let mut tags = 0;
                $(
                    match tag_of!($($tag)?) {
                        _ if version < $since => {}
                        None => FieldCodec::write(&self.$field, version, out),
                        Some(_) => tags += u32::from(self.$field != default.$field),
                    }
                )*
                field_codec::put_unsigned_varint(out, tags);
                $($(
                    if version >= $since && self.$field != default.$field {
                        field_codec::put_tagged_field(out, $tag, &self.$field, version);
                    }
                )?)*
            }

            fn read_in_place(&mut self, input: &mut RecordReader<'_>, version: i16) -> Result<(), DecodeError> {
                $(
                    if tag_of!($($tag)?).is_none() && version >= $since {
                        let value = FieldCodec::read(input, version);
                        self.$field = value.map_err(|error| error.with_field_context(stringify!($field)))?;
                    }
                )*
                for _ in 0..input.read_unsigned_varint()? {
                    let tag = input.read_unsigned_varint()?;
                    let size = input.read_unsigned_varint()?;
                    let payload = input.take_bytes(size as usize)?;
                    match tag {
                        $($(
                            $tag if version < $since => {
                                let text = format!("tag {tag} is not valid for version {version}");
                                return Err(DecodeError::new(text));
                            }
                            $tag => {
                                let mut payload = RecordReader::new(payload);
                                let value = FieldCodec::read(&mut payload, version);
                                let value = value.and_then(|value| payload.expect_end().map(|()| value));
                                self.$field = value.map_err(|error| error.with_field_context(stringify!($field)))?;
                            }
                        )?)*
                        _unknown => {}
                    }
                }
                Ok(())
            }

            fn display_fields(&self, version: i16) -> Vec<(&'static str, FieldValue)> {
                let mut shown = Vec::new();
                $(
                    if version >= $since {
                        shown.push((stringify!($field), FieldCodec::display_value(&self.$field, version)));
                    }
                )*
                shown
            }
        }
    };
}

/// Generates the enum of all records and its methods.
macro_rules! records {
    ($(
        $(#[$about:meta])*
        $key:literal $variant:ident $record:ident 0..=$version_max:literal { $($rows:tt)* }
    )*) => {
        $( message! { $(#[$about])* $record 0..=$version_max { $($rows)* } } )*

        /// One record of the metadata log.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Record {
            $( $(#[$about])* $variant($record), )*
        }

        $(
            impl $record {
                /// Kafka's number of this record type.
                #[allow(dead_code, reason = "only some types are searched for")]
                pub const KEY: i16 = $key;
            }

            impl From<$record> for Record {
                fn from(record: $record) -> Self {
                    Self::$variant(record)
                }
            }
        )*

        impl Record {
            /// Kafka's name of the record, for example `PartitionRecord`.
            pub fn name(&self) -> &'static str {
                match self { $( Self::$variant(_) => stringify!($record), )* }
            }
            /// Kafka's number of the record type.
            pub fn key(&self) -> i16 {
                match self { $( Self::$variant(_) => $key, )* }
            }
            /// The highest version in the table.
            pub fn version_max(&self) -> i16 {
                match self { $( Self::$variant(_) => $version_max, )* }
            }
            /// The fields of this version, by name, without secrets.
            pub fn show(&self, version: i16) -> Vec<(&'static str, FieldValue)> {
                match self { $( Self::$variant(record) => MessageCodec::display_fields(record, version), )* }
            }
            pub(super) fn check_body(&self, version: i16) -> Result<(), EncodeError> {
                match self { $( Self::$variant(record) => MessageCodec::check_encodable(record, version), )* }
            }
            pub(super) fn body_size(&self, version: i16) -> usize {
                match self { $( Self::$variant(record) => MessageCodec::encoded_size(record, version), )* }
            }
            pub(super) fn write_body(&self, version: i16, out: &mut bytes::BytesMut) {
                match self { $( Self::$variant(record) => MessageCodec::write(record, version, out), )* }
            }
            pub(super) fn read_body(
                key: u32, input: &mut RecordReader<'_>, version: i16,
            ) -> Result<Self, DecodeError> {
                match key {
                    $( $key => {
                        let mut record = <$record>::default();
                        let place = concat!(stringify!($record), " v");
                        let filled = record.read_in_place(input, version);
                        filled.map_err(|error| error.with_field_context(format_args!("{place}{version}")))?;
                        Ok(Self::$variant(record))
                    } )*
                    _ => Err(DecodeError::unknown_record(key.into())),
                }
            }
        }

        const RECORD_SCHEMAS: &[Schema] = &[ $(
            Schema { key: Some($key), ..<$record as MessageCodec>::SCHEMA },
        )* ];
    };
}

pub(super) use {message, or_zero, records, tag_of};
