//! Why data can't be backed up or restored.

templates! {
    3700 INVALID_SETTINGS "the data settings are wrong: {0}"
    3701 NO_PASSWORD "can't read the password of {0}: {1}"
    3702 WRONG_PASSWORD "the password of {0} is wrong: use the one that the repository was created with. `holdfast \
        secret list` may have it as NAME.former-N, which you can name in the key password. If the repository has none, \
        run `holdfast backup change-password`"
    3703 UNREACHABLE "can't reach {0}: {1}; check the address, the network and that the store is mounted"
    3704 NO_REPOSITORY "{0} doesn't exist yet: the first backup creates it"
    3705 READ_ONLY "{0} is on a read-only file system: mount it writable, or name another store in data.backup.to"
    3706 REFUSED "{0} refuses access: {1}; check the credentials and permissions of the agent"
    3707 DAMAGED "{0} is damaged: {1}; `restic check` shows the extent, and restic's manual how to repair it"
    3708 LOCKED "{0} is in use: {1}; wait until it has ended, or if it doesn't run any more, remove its lock with `restic \
        unlock` on that host"
    3709 FOREIGN "{0} belongs to another cluster ({1}): name another store in data.backup.to, or take it over with \
        `holdfast backup take-over {1}` if that cluster is gone"
    3710 DISK_FULL "no space left while {0} {1}: {2}; free some space"
    3711 NO_SPACE "restoring {0} needs {1} and its disk has {2} left: free some space; copies that earlier restores \
        replaced are named {3}"
    3712 NO_CAUSE "restic doesn't say why"
    3713 UNREADABLE "can't read {0} ({1}), so there is no new snapshot: give the agent the right to read it, or repair the disk"
    3714 NO_DATA "{0} is missing or empty, so there is no new snapshot: check that its file system is mounted"
    3715 NO_SNAPSHOT "{0} has no snapshot {1}: `restic snapshots` shows what there is"
    3716 NO_GENERATION "neither {0} nor a replaced copy of it has the data of generation {1}: check that the disk is mounted"
    3717 NOT_MOUNTED "{0} belongs on {1}, which isn't mounted: mount it, or if that disk is gone, remove it from \
        /etc/fstab and run `holdfast workload start {2} --accept-loss`"
    3718 WOULD_LOSE "a start of {0} from the snapshot {1} would lose {2}, because {3}; bring that data back, or accept \
        the loss with `holdfast workload start {0} --accept-loss`"
    3719 STARTS_DAMAGED "the newest data of {0} may be in a damaged snapshot; repair it, or accept older or no data with \
        `holdfast workload start {0} --accept-loss`: {1}"
    3720 NEWEST_DAMAGED "the newest snapshot may be damaged; repair it, or name another snapshot by its id: {0}"
    3721 MISSING "{0} can't start, because its newest snapshot {1} isn't in {2}{3}: bring that store back, or accept the \
        loss with `holdfast workload start {0} --accept-loss`"
    3722 GONE "the data of {0} was in {1} on this node and is gone, and {2} has no snapshot of it: bring the data back, \
        or begin without it with `holdfast workload start {0} --accept-loss`"
    3723 INCOMPLETE "{0} doesn't have the newest snapshot {1}: check that the store is mounted, or if its snapshots are \
        permanently gone, start from scratch with `{2}`"
    3724 HOOK "the {0} hook of the backup {1}"
    3725 STREAM "reading the database has failed: {0}"
    3726 UNKNOWN_FORMAT "the snapshot {0} has the format {1} of a later release: upgrade Holdfast on this host"
    3727 BUSY "another backup or restore of {0} is running: wait until it finishes"
    3728 FILE_ERROR "can't {0} {1}: {2}"
    3729 RESTIC_FAILED "restic failed while {0} {1}: {2}"
    3730 RESTIC_MISSING "backups need the program restic, which isn't installed on this host: {0}"
    3731 RESTIC_NOT_STARTED "can't run restic ({0}): {1}"
    3732 RESTIC_TOO_OLD "restic {0} on this host is too old: {1}"
    3733 RESTIC_NO_VERSION "the program restic on this host doesn't report its version: {0}"
    3734 INSTALL_RESTIC "install version 0.14 or later, such as the package restic of Debian or EPEL"
    3735 NO_PROGRESS "no progress for {0}"
    3736 DISK_SILENT "{0} doesn't answer within {1}"
    3737 FSTAB_NOT_MOUNTED "{0} is in /etc/fstab and isn't mounted"
    3738 REPOSITORY "the backup repository {0}"
    3739 HOOK_EMPTY "has an empty command"
    3740 HOOK_NOT_RUN "can't run {0}: {1}"
    3741 HOOK_FAILED "failed with {0}"
    3742 HOOK_TIMEOUT "didn't finish within {0} and was killed"
    3743 DIRECTORY_EMPTY "its data directory is empty"
    3744 VIEW_FAILED "no snapshot was written, because the frozen view of {0} has failed: {1}"
}
