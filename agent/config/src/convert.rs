//! Converts between the ledger's types and the messages of the API. One declaration gives both directions.
//!
//! The macros expand to struct literals and matches without a default. So a field or variant that either side has, and
//! that the declaration lacks, doesn't compile. `workload::message` and `alerting::message` have the declarations.

use cluster_core::time::WallTime;
use holdfast_proto::{milliseconds, timestamp};
use prost_types::Timestamp;
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

/// A value that a message has as `W`.
pub trait ToWire<W> {
    fn to_wire(&self) -> W;
}

/// A value that is read from a `W` of a message.
pub trait FromWire<W>: Sized {
    /// # Errors
    /// A value is missing, unknown or too large for the ledger's type. The ledger checks everything else.
    fn from_wire(wire: &W) -> Result<Self, InvalidValue>;
}

/// Why a message can't be converted. The caller names the workload, channel, schedule or rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidValue {
    #[error("its kind is missing or unknown")]
    Kind,
    #[error("priority {0} is out of range: 0 to 100")]
    Priority(u32),
    #[error("it has several of the sections systemd, docker and compose; keep one of them")]
    TwoDrivers,
    #[error("the exec section is missing; give its command")]
    NoExec,
    #[error("port {name} = {port} is above 65535")]
    Port { name: String, port: u32 },
    #[error("\"{}\" isn't an IP address", .0.escape_debug())]
    Ip(String),
    #[error("\"{}\" isn't an IP address with a port", .0.escape_debug())]
    IpAndPort(String),
    #[error("the provider of an address's cloud is missing or unknown")]
    CloudProvider,
    #[error("a secret names neither a file, a variable nor a secret of the cluster")]
    NoSource,
    #[error("a file needs a content, a secret, or a url with a sha256; only a content can be substituted")]
    FileSource,
    #[error("\"{}\" isn't a mode; write three octal digits, like \"0640\"", .0.escape_debug())]
    Mode(String),
    #[error("its data has no backup")]
    NoBackup,
    #[error("the kind of its check {target} is missing or unknown")]
    CheckKind { target: String },
    #[error("\"{}\" isn't a stop signal", .0.escape_debug())]
    StopSignal(String),
    #[error("recovery.then may have the steps restore and migrate, each once")]
    Steps,
    #[error("has a setting \"{}\" without a value", .key.escape_debug())]
    EmptySetting { key: String },
    #[error("it has no url")]
    NoUrl,
    #[error("a day isn't one of Monday to Sunday")]
    Weekday,
    #[error("minute {0} is after the day's end, 1440")]
    Minute(u32),
    #[error("{0} isn't a minute, day, month or year")]
    Range(i32),
    #[error("over is missing: nodes or workloads")]
    Over,
    #[error("severity is missing: info, warning or critical")]
    Severity,
}

/// Declares the conversion between a struct and a message of `v1`.
///
/// The first block has the fields that both sides have. `field = EXPRESSION` replaces how one of them is read. `read`
/// has the other fields of the struct, and `write` those of the message. Expressions see the values under the names
/// in parentheses. Fields are read in the order of the declaration, and the first error is returned.
macro_rules! convert_struct {
    ($Core:ident <=> $Wire:ident { $($field:ident),* $(,)? }) => {
        convert_struct! { $Core(value) <=> $Wire(message) { $($field),* } }
    };
    (
        $Core:ident($core:ident) <=> $Wire:ident($wire:ident) { $($field:ident $(= $read:expr)?),* $(,)? }
        $(read { $($core_field:ident = $core_value:expr),* $(,)? })?
        $(write { $($wire_field:ident = $wire_value:expr),* $(,)? })?
    ) => {
        impl ToWire<v1::$Wire> for $Core {
            fn to_wire(&self) -> v1::$Wire {
                let $core = self;
                v1::$Wire { $($field: $core.$field.to_wire(),)* $($($wire_field: $wire_value,)*)? }
            }
        }

        /// A message has each of its parts as an `Option`.
        impl ToWire<Option<v1::$Wire>> for $Core {
            fn to_wire(&self) -> Option<v1::$Wire> {
                Some(<Self as ToWire<v1::$Wire>>::to_wire(self))
            }
        }

        impl FromWire<v1::$Wire> for $Core {
            fn from_wire($wire: &v1::$Wire) -> Result<Self, InvalidValue> {
                Ok(Self {
                    $($field: convert_struct!(@first $($read,)? FromWire::from_wire(&$wire.$field)?),)*
                    $($($core_field: $core_value,)*)?
                })
            }
        }
    };
    (@first $first:expr $(, $unused:expr)?) => {
        $first
    };
}

/// Declares the conversion between an enum and one of `v1` with the same variants. `else` is the result for a number
/// that is unspecified or unknown.
macro_rules! convert_enum {
    ($Core:ident <=> $Wire:ident { $($variant:ident),* $(,)? } else $unknown:expr) => {
        impl ToWire<i32> for $Core {
            fn to_wire(&self) -> i32 {
                match self {
                    $(Self::$variant => v1::$Wire::$variant.into(),)*
                }
            }
        }

        impl FromWire<i32> for $Core {
            fn from_wire(number: &i32) -> Result<Self, InvalidValue> {
                match v1::$Wire::try_from(*number) {
                    $(Ok(v1::$Wire::$variant) => Ok(Self::$variant),)*
                    Ok(v1::$Wire::Unspecified) | Err(_) => $unknown,
                }
            }
        }
    };
}

/// Declares the conversion between an enum and a message of `v1` that consists of a `oneof` with the same variants.
/// `renamed` has those whose names differ.
macro_rules! convert_oneof {
    ($Core:ident <=> $Wire:ident.$field:ident: $Oneof:ident { $($variant:ident),* $(,)? } $(renamed { $own:ident <=> $wire:ident })?) => {
        impl ToWire<v1::$Wire> for $Core {
            fn to_wire(&self) -> v1::$Wire {
                let $field = match self {
                    $(Self::$variant(value) => $Oneof::$variant(value.to_wire()),)*
                    $(Self::$own(value) => $Oneof::$wire(value.to_wire()),)?
                };
                v1::$Wire { $field: Some($field) }
            }
        }

        impl FromWire<v1::$Wire> for $Core {
            fn from_wire(message: &v1::$Wire) -> Result<Self, InvalidValue> {
                match message.$field.as_ref().ok_or(InvalidValue::NoSource)? {
                    $($Oneof::$variant(value) => FromWire::from_wire(value).map(Self::$variant),)*
                    $($Oneof::$wire(value) => FromWire::from_wire(value).map(Self::$own),)?
                }
            }
        }
    };
}

pub(crate) use {convert_enum, convert_oneof, convert_struct};

/// Reads a part that a message may leave out.
pub(crate) fn or_default<C: FromWire<W> + Default, W>(part: Option<&W>) -> Result<C, InvalidValue> {
    part.map_or_else(|| Ok(C::default()), C::from_wire)
}

macro_rules! same_on_both_sides {
    ($($Type:ty),*) => {$(
        impl ToWire<Self> for $Type {
            fn to_wire(&self) -> Self {
                self.to_owned()
            }
        }

        impl FromWire<Self> for $Type {
            fn from_wire(value: &Self) -> Result<Self, InvalidValue> {
                Ok(value.to_owned())
            }
        }
    )*};
}

same_on_both_sides!(bool, u32, u64, String);

// Messages have no small numbers. A declaration says how such a field is read, because the error names the field.
impl ToWire<u32> for u8 {
    fn to_wire(&self) -> u32 {
        (*self).into()
    }
}

impl ToWire<u32> for u16 {
    fn to_wire(&self) -> u32 {
        (*self).into()
    }
}

impl ToWire<String> for IpAddr {
    fn to_wire(&self) -> String {
        self.to_string()
    }
}

impl FromWire<String> for IpAddr {
    fn from_wire(text: &String) -> Result<Self, InvalidValue> {
        text.parse().map_err(|_| InvalidValue::Ip(text.clone()))
    }
}

impl ToWire<String> for SocketAddr {
    fn to_wire(&self) -> String {
        self.to_string()
    }
}

impl FromWire<String> for SocketAddr {
    fn from_wire(text: &String) -> Result<Self, InvalidValue> {
        text.parse().map_err(|_| InvalidValue::IpAndPort(text.clone()))
    }
}

impl ToWire<Timestamp> for WallTime {
    fn to_wire(&self) -> Timestamp {
        timestamp(self.0)
    }
}

impl FromWire<Timestamp> for WallTime {
    fn from_wire(time: &Timestamp) -> Result<Self, InvalidValue> {
        Ok(Self(milliseconds(time)))
    }
}

impl<C: ToWire<W>, W> ToWire<Option<W>> for Option<C> {
    fn to_wire(&self) -> Option<W> {
        self.as_ref().map(C::to_wire)
    }
}

impl<C: FromWire<W>, W> FromWire<Option<W>> for Option<C> {
    fn from_wire(value: &Option<W>) -> Result<Self, InvalidValue> {
        value.as_ref().map(C::from_wire).transpose()
    }
}

impl<C: ToWire<W>, W> ToWire<Vec<W>> for Vec<C> {
    fn to_wire(&self) -> Vec<W> {
        self.iter().map(C::to_wire).collect()
    }
}

impl<C: FromWire<W>, W> FromWire<Vec<W>> for Vec<C> {
    fn from_wire(values: &Vec<W>) -> Result<Self, InvalidValue> {
        values.iter().map(C::from_wire).collect()
    }
}

impl<C: ToWire<W>, W> ToWire<BTreeMap<String, W>> for BTreeMap<String, C> {
    fn to_wire(&self) -> BTreeMap<String, W> {
        self.iter().map(|(name, value)| (name.clone(), value.to_wire())).collect()
    }
}

impl<C: FromWire<W>, W> FromWire<BTreeMap<String, W>> for BTreeMap<String, C> {
    fn from_wire(values: &BTreeMap<String, W>) -> Result<Self, InvalidValue> {
        values.iter().map(|(name, value)| Ok((name.clone(), C::from_wire(value)?))).collect()
    }
}
