//! The released encoding of a volume's servers: a database of version 0 with the field `volume`, whose workload is named
//! `NAME.data`. The ledger stores it, and a server gets it in its orders.

use super::state::{VolumeServersSpec, VolumeSpec};
use crate::ledger::{DatabaseSpec, ServerSpec};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Users can't choose a name with a dot.
const NAME_SUFFIX: &str = ".data";

/// The name of the workload that runs the servers of this service's volume.
#[must_use]
pub fn volume_name(service: &str) -> String {
    format!("{service}{NAME_SUFFIX}")
}

/// The inverse of [`volume_name`].
#[must_use]
pub fn service_of_volume(name: &str) -> Option<&str> {
    name.strip_suffix(NAME_SUFFIX)
}

/// The name by which users know a workload. They see a volume as a part of its service.
#[must_use]
pub fn listed_name(workload: &str) -> &str {
    service_of_volume(workload).unwrap_or(workload)
}

#[derive(Serialize, Deserialize)]
struct Encoded {
    #[serde(flatten)]
    database: DatabaseSpec,
    volume: Option<VolumeSpec>,
}

impl Serialize for ServerSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Postgresql(database) => database.serialize(serializer),
            Self::Volume(servers) => {
                let VolumeServersSpec { volume, from } = &**servers;
                let database = DatabaseSpec {
                    strict: volume.strict,
                    path: volume.path.clone(),
                    from: from.clone(),
                    ..DatabaseSpec::default()
                };
                Encoded { database, volume: Some(volume.clone()) }.serialize(serializer)
            }
        }
    }
}

impl<'de> Deserialize<'de> for ServerSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Encoded { database, volume } = Encoded::deserialize(deserializer)?;
        Ok(match volume {
            Some(volume) => Self::of_volume(volume, database.from),
            None => Self::Postgresql(Box::new(database)),
        })
    }
}
