//! Promise 6 for a database or a volume: some time after the last fault it confirms commits, and could survive the next fault.
//!
//! The promises that hold at every moment are in `crate::database`, because the model checks them, too.

use super::Violation;
use cluster_core::{
    database::Database,
    ledger::{Confirming, Ledger},
};
use core::time::Duration;

const COMMITS_WITHIN: Duration = Duration::from_secs(3);

/// # Errors
/// There is no primary, a standby doesn't follow it, none confirms, or commits don't succeed.
pub fn database_recovers(ledger: &Ledger, name: &str, since_last_commit: Duration) -> Result<(), Violation> {
    let database = Database::named(ledger, name).expect("the database is never deleted");
    let fail =
        |what: String| Err(Violation { promise: "the database recovers", what: format!("{name}: {what}") });
    let Some((primary, _)) = database.leading() else { return fail("there is no primary".to_owned()) };
    if let Some(node) = database.nodes().find(|node| *node != primary.node && !database.streams(*node)) {
        return fail(format!("n{} doesn't follow the primary", node.0));
    }
    if !matches!(database.roles.confirming, Confirming::Standby(_)) {
        return fail(format!("the confirming standby is {:?}", database.roles.confirming));
    }
    if since_last_commit > COMMITS_WITHIN {
        return fail(format!("no commit was confirmed for {since_last_commit:?}"));
    }
    Ok(())
}
