//! Finds what `pg_upgrade` would drop without a word. It carries over what `pg_dumpall` prints, the files of tables and
//! indexes, and the status of transactions. A standby is copied from scratch.

use super::Fault;
use crate::postgresql::{OWN_SLOTS, error::Result, host::Host, session::Session};

/// From this version on, a primary keeps its subscriptions and its logical replication slots.
const KEEPS_LOGICAL_REPLICATION: u32 = 17;
/// Those that neither PostgreSQL nor an extension has created.
const IN_SYSTEM_SCHEMAS: &str = "
    select pg_describe_object(class, oid, 0) || ' in ' || current_database()
    from (select tableoid, oid, relnamespace from pg_class where relkind in ('r', 'p', 'v', 'm', 'S')
          union all select tableoid, oid, pronamespace from pg_proc
          union all select tableoid, oid, oprnamespace from pg_operator) object (class, oid, namespace)
    where namespace::regnamespace::text in ('pg_catalog', 'information_schema') and namespace < 16384 and oid >= 16384
          and not exists (select from pg_depend where classid = class and objid = oid and deptype in ('e', 'i'))";
/// Single-user mode gives them the numbers of system objects, whose files `pg_upgrade` leaves behind.
const WITH_SYSTEM_NUMBERS: &str = "
    select oid::regclass || ' in ' || current_database() from pg_class
    where oid < 16384 and relkind in ('r', 'm')
          and relnamespace::regnamespace::text not in ('pg_catalog', 'information_schema')";
const NAMES_MAX: usize = 5;

struct Loss {
    subject: &'static str,
    /// Selects the names.
    query: String,
    remedy: &'static str,
}

impl Loss {
    fn find(&self, session: &mut Session) -> Result<Option<String>> {
        let names: Vec<String> = session.value(&format!("array({} limit {NAMES_MAX})", self.query))?;
        Ok((!names.is_empty()).then(|| format!("{} ({}): {}", self.subject, names.join(", "), self.remedy)))
    }
}

fn of_server(version: u32) -> [Loss; 4] {
    let keeps_logical = version >= KEEPS_LOGICAL_REPLICATION;
    [
        Loss {
            subject: "the state of subscriptions",
            query: format!("select subname from pg_subscription where not {keeps_logical}"),
            remedy: "stop the writes to the published tables, let each subscription catch up, and drop it. After the upgrade, \
                     create it with copy_data = false",
        },
        Loss {
            subject: "replication slots",
            query: format!(
                "select slot_name from pg_replication_slots where slot_name !~ '{OWN_SLOTS}' and not temporary \
                 and not ({keeps_logical} and slot_type = 'logical' and not pg_is_in_recovery())"
            ),
            remedy: "let their consumers catch up, drop the slots, and create them again after the upgrade",
        },
        Loss {
            subject: "replication origins",
            query: "select roname from pg_replication_origin where roname !~ '^pg_'".to_owned(),
            remedy: "note their progress, drop them, and create them again after the upgrade",
        },
        Loss {
            subject: "the times of commits",
            query: "select name from pg_settings where name = 'track_commit_timestamp' and setting = 'on'"
                .to_owned(),
            remedy: "save those that you need, and turn the setting off until after the upgrade",
        },
    ]
}

fn of_database() -> [Loss; 2] {
    [
        Loss {
            subject: "objects in system schemas",
            query: IN_SYSTEM_SCHEMAS.to_owned(),
            remedy: "move them to another schema",
        },
        Loss {
            subject: "the rows of tables that were created in single-user mode",
            query: WITH_SYSTEM_NUMBERS.to_owned(),
            remedy: "dump these tables, drop them, and restore them",
        },
    ]
}

/// Asks the running server of the old version.
pub fn check(old: &Host) -> Result<()> {
    let mut session = Session::for_work(&old.socket())?;
    let mut found = Vec::new();
    for loss in of_server(old.version) {
        found.extend(loss.find(&mut session)?);
    }
    for name in session.databases()? {
        let mut session = Session::in_database(&old.socket(), &name)?;
        for loss in of_database() {
            found.extend(loss.find(&mut session)?);
        }
    }
    if found.is_empty() { Ok(()) } else { Err(Fault::Losses(found).into()) }
}
