//! The order in which workloads start, and which of them share a host.

templates! {
    4900 TOO_MANY "workload {0}: after and placement.apart may each name {1} workloads"
    4901 UNKNOWN "workload {0}: {1} names \"{2}\", which doesn't exist; apply both together"
    4902 CYCLE "after and placement.with make these workloads wait for each other: {0}"
    4903 AFTER_CRON "workload {0}: it can't start after {1}, which runs by a schedule"
    4904 CANNOT_FOLLOW "workload {0}: placement.with is for singletons and jobs that have no data, or have \
        data.copies; add copies, or let the other workload follow this one"
    4905 CANNOT_LEAD "workload {0}: placement.with must name a singleton or a database, and {1} is neither"
    4906 APART_FROM_DAEMON "workload {0}: placement.apart can't be used with a daemon, which runs on every \
        host; use placement.require"
    4907 WITH_AND_APART "workload {0}: it can't run both with {1} and apart from it"
    4908 WAITS_FOR "waits for {0}"
    4909 MUST_BE_WITH "it must run on the host of {0}"
    4910 MUST_BE_APART "it must not share a host with {0}"
    4911 MISPLACED "{0} still runs on {1}, although {2}. It moves as soon as a suitable host can take it."
    4912 NO_TARGET_FOR_GROUP "{0} moves with its group ({1}), so it needs a host that can run all of them and has \
        up-to-date copies; `holdfast workload show` says what each host lacks"
    4913 MEMBER_AT_RISK "{0} of its group is at risk"
    4914 NETWORK_NOT_CREATED "the network {0} can't be created: {1}"
    4915 NETWORK_IN_USE "the network {0} can't be changed while the container {1} uses it; stop that project first"
    4916 CANNOT_BORROW "workload {0}: it mounts directories of {1}, which must exist; both need data.copies"
    4917 HAS_BORROWER "the project {0} mounts directories of {1}; first remove those mounts, or stop {0}"
    4918 LOAN_MISSING "{0} isn't ready; the workload {1} fills it when it starts"
    4919 MEMBER_STAYS "{0} of its group has its data only on this host"
    4920 NEIGHBOURS_STAY "its networks also have {0}, which Holdfast doesn't run and a failover would leave behind; apply \
        their projects, too"
    4921 PORT_ON_ADDRESS "service {0} publishes a port on {1}, which the host doesn't keep; remove that address from `ports`"
    4922 HAS_FOLLOWERS "{0} may use the directories of {1}, and would get this host's older files; stop, delete or change \
        them first"
    4923 LENDER_GIVEN_BACK "{0} was given back on {1}, so its data is outdated; give this project back, too"
    4924 LOAN_DROPPED "the project {0} gets {1} from the data of {2}; keep a mount of it, or first remove it there"
    4925 FORMER_LOAN "the newest files of {0} are in the data of {1}; delete this workload, and apply {1} \
        first. To begin without those files, add --replace-data"
    4926 RESTORE_WITH_BORROWER "the project {0} mounts directories of {1}; run `holdfast workload stop {0}` first, and \
        start it again after the restore"
    4927 MUTUAL_LOAN "{0} and {1} would each mount a directory of the other; keep all that they share in one of them"
    4928 LOAN_MOVED "{1} keeps {0} in another place now; apply this project again"
    4929 ROLLBACK_READS_ORIGINAL "that version takes {0} from the host, without what the services have written \
        there since. Apply the earlier Compose file instead, which names the choices"
    4930 RIVAL_IN_UPDATE "{0} wasn't copied in, because the data has files of an earlier version at its place. Return \
        to the earlier version, start it, and apply the file again, which then names the choices"
    4931 RIVAL_AT_FIRST_START "{0} wasn't copied in, because the data has other files at its place, for example \
        from a snapshot. Delete this workload, and apply it with --keep-data for those files, or with \
        --replace-data for the host's"
    4932 NEWER_DATA_MISSING "{0} is outdated, because this workload has copied it in before, but its data is gone. If \
        it was given back, delete it, and apply it on that host. To begin with the outdated files, delete it, and \
        apply it with --replace-data"
    4933 COPY_INCOMPLETE "the copy of {0} is incomplete. Delete the workload. Apply it where its adoption began, or \
        with --keep-data to use the copy, or delete its images to begin empty"
    4934 GIVE_BACK_BEGUN "a give-back on {0} began before this snapshot, so Compose may have newer data. Delete the \
        workload, and apply it on {0}, or with --keep-data to use the snapshot"
}
