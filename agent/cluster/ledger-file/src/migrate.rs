//! What a ledger of an earlier feature level needs from its encoding. `cluster_core::ledger` has the other migrations.

use crate::codec::{self, CodecError};
use cluster_core::ledger::{Command, Feature, Ledger};

/// Must be called before each entry of the log is applied.
///
/// Below level 4, a snapshot lacks the ids of most texts, so only copies that applied an entry themselves have them. At the
/// first entry of a higher level, all copies continue with what a snapshot has.
pub fn before_entry(ledger: &mut Ledger, command: &Command) -> Result<(), CodecError> {
    if Feature::TextIdsEverywhere.is_in(command.level) && !ledger.has(Feature::TextIdsEverywhere) {
        *ledger = codec::decode_ledger(&codec::encode_ledger(ledger))?;
    }
    Ok(())
}
