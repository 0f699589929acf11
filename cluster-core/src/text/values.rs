//! What can be a value of a template.

use super::{Text, catalogue::system, encoding};
use crate::ids::{BootId, ClusterId, FailureId, Generation, InstanceId, LeaseEpoch, NodeId, ViewEpoch};
use core::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use std::{io, path};

/// Something that can be said to people. A string is a literal, which is the same in every language.
pub trait ToText {
    fn to_text(&self) -> Text;
}

impl<T: ToText + ?Sized> ToText for &T {
    fn to_text(&self) -> Text {
        T::to_text(self)
    }
}

impl<T: ToText> ToText for Box<T> {
    fn to_text(&self) -> Text {
        T::to_text(self)
    }
}

impl ToText for Text {
    fn to_text(&self) -> Text {
        self.clone()
    }
}

impl ToText for Duration {
    fn to_text(&self) -> Text {
        Text::duration(u64::try_from(self.as_millis()).unwrap_or(u64::MAX))
    }
}

impl ToText for io::Error {
    /// The id of a common error of the system follows from its number. The English words are those of the C library.
    fn to_text(&self) -> Text {
        let id = self.raw_os_error().and_then(|number| u8::try_from(number).ok());
        let id = id.map(|number| system::EPERM.id - 1 + u16::from(number));
        match id.filter(|id| super::catalogue::code_of(*id).is_some()) {
            Some(id) => {
                Text { english: self.to_string(), code: encoding::nest(encoding::Kind::Template, id, &[]) }
            }
            None => Text::literal(&self.to_string()),
        }
    }
}

macro_rules! displayed_values {
    ($encode:path: $($type:ty),*) => {
        $(impl ToText for $type {
            fn to_text(&self) -> Text {
                let english = self.to_string();
                Text { code: $encode(&english), english }
            }
        })*
    };
}

displayed_values!(encoding::number: u8, u16, u32, u64, usize, i32, i64, FailureId, Generation, ViewEpoch);
displayed_values!(encoding::literal: str, String, IpAddr, SocketAddr, path::Display<'_>);
displayed_values!(encoding::literal: BootId, ClusterId, InstanceId, LeaseEpoch, NodeId);
