//! Continuous backups, certificates and upgrades of databases.

templates! {
    6500 NO_ARCHIVE "{0} has no continuous backup: its file has no section postgresql.archive"
    6501 NO_BASE_BACKUP "{0} has no base backup yet; `holdfast backup now {0}` takes one"
    6502 BACKUP_ORDERED "a base backup of {0} was ordered"
    6503 TEST_ORDERED "a test restore of {0} was ordered"
    6504 RESTORE_ORDERED "{0} is to be restored to {1} UTC"
    6505 LATEST_RESTORE_ORDERED "{0} is to be restored to the end of its archive"
    6506 OPENS_ARCHIVE "secret {0} is the password of the archive of {1}, which can't be changed. For a new password, \
        apply another secret together with a new `to`"
    6507 TEST_PASSED "the newest backup of {0} was restored and checked on {1} in {2}"
    6508 TEST_FAILED "the test restore of {0} has failed on {1}: {2}"
    6509 LAST_TEST "The backup of {0} last passed a test restore at {1} UTC, which took {2}."
    6510 ARCHIVE_FAILS "the continuous backup of {0} has a problem: {1}"
    6511 BACKUP_WORKS "this problem of the backup of {0} is resolved"
    6512 ROTATION_ORDERED "the replication password of {0} is to be replaced"
    6513 OLD_SERVER "an earlier release of Holdfast has started a server of {0}; run `holdfast workload restart \
        --wait {0}` first"
    6514 UPGRADE_UNDER_WAY "{0} is changing its major version; wait until that is done"
    6515 UPGRADE_BEGUN "the hosts of {0} are checked for an upgrade from PostgreSQL {1} to {2}, with the data in \
        {3}"
    6516 UPGRADE_CONVERTS "{0} stops for its upgrade, and {1} converts a copy of the data"
    6517 UPGRADE_CONVERTED "{0} continues with PostgreSQL {1} in {2}; each host keeps the old data in {3}"
    6518 UPGRADE_FAILED "{0} stays on PostgreSQL {1}, and has lost nothing: {2}"
    6519 UPGRADE_UNDONE "{0} continues with PostgreSQL {1} and the data from before its upgrade; hosts keep the \
        later data aside"
    6520 UPGRADE_TAKEN_BACK "rolls back the upgrade of version {0}"
    6521 UPGRADE_INTERRUPTED "the server on {0} stopped or was lost during the upgrade"
    6522 UPGRADE_REFUSED "the upgrade doesn't work on {0}: {1}"
    6523 UPGRADE_WITHOUT_BACKUP "the backup before the upgrade has failed: {0}"
    6524 UPGRADE_FINISHED "the upgrade of {0} is final, and the hosts remove the data of PostgreSQL {1}"
    6525 UPGRADE_NOT_COPIED "{0} needs a primary and a standby of the new version before its old data is \
        removed"
    6526 UNDO_ORDERED "{0} is to return to PostgreSQL {1}, without the writes since its upgrade"
    6527 NO_WAY_BACK "{0} keeps no data from before an upgrade"
    6528 OTHER_VERSION "the database changes its major version"
    6529 CHANGES_VERSION "{0} accepts no writes while it changes its major version"
    6530 RELEASES_DIFFER "the servers of {0} run different minor versions ({1}); install the same one, and \
        restart them"
    6531 COLLATIONS_DIFFER "the hosts of {0} sort texts with different libraries ({1}), so after a failover \
        indexes on text may need REINDEX"
    6532 EXTENSIONS_MISSING "{0} uses extensions that {1} lacks: {2}; install them before a failover needs them"
    6533 RESTORE_CANCELLED "the restore of {0} was cancelled"
    6534 NO_RESTORE "no restore is about to replace the data of {0}"
    6535 CANCELLED_TOO_LATE "the restore has begun to replace the data of {0}; each server keeps the replaced data \
        beside its directory"
    6536 AWAITS_RESTORE "{0} has no data, and its repository has backups; `holdfast backup restore {0} --at latest` \
        continues with them"
    6537 RESTORE_UNDER_WAY "{0} is being restored; wait until that is done, or run `holdfast backup cancel {0}`"
    6538 ONLY_RESERVES "the standbys of {0} are in reserve, so name one with --to"
    6539 LOGINS_UNKNOWN "the login rules of {0} on {1} can't be compared yet, so a failover might undo one; run \
        `holdfast workload restart {0}`"
}
