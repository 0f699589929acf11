//! The files of workloads, and reloads.

templates! {
    4700 INVALID "workload {0}: file {1}: {2}"
    4701 INVALID_PATH "write the absolute path of a file, without \".\", \"..\" and \"//\""
    4702 INSIDE_FILE "it is inside {0}, which is a file, too"
    4703 INSIDE_DATA "it is inside the data directory, which a restore replaces; choose a path outside"
    4704 TOO_LARGE "it is larger than {0} KiB; name a large file by url and sha256"
    4705 INVALID_DOWNLOAD "it needs an http or https url, and a sha256 of 64 hexadecimal digits"
    4706 INVALID_OWNER "its owner, group or mode isn't valid"
    4707 INVALID_PLACEHOLDER "line {0} has a placeholder without a valid name of a secret, or without its \
        closing brace"
    4708 CONFLICT "workload {0} has another file at this path; make both the same, or keep the workloads on \
        different hosts"
    4709 TOO_MANY "workload {0}: it may have {1} files, with {2} KiB together; name large files by url and \
        sha256"
    4710 INVALID_RELOAD "workload {0}: reload is for services, and needs either signal or command; a unit \
        needs neither"
    4711 NO_RELOAD "{0} has no reload section; add one, or run `holdfast workload restart {0}`"
    4712 RELOAD_ORDERED "{0} is being reloaded"
    4713 RELOADED "{0} was reloaded on {1}"
    4714 RELOAD_FAILED "the reload of {0} on {1} failed: {2}"
    4715 RELOAD_ADVICE "{0}. Fix the cause, then run `holdfast workload reload {1}`."
    4716 NOT_WRITTEN "file {0} can't be written: {1}"
    4717 NOT_DOWNLOADED "file {0} can't be downloaded: {1}"
    4718 CHECK_FAILED "reload.check refused the files: {0}"
    4719 EXITED "the instance exited"
    4720 NOT_UNDONE "{0}; going back to the earlier files failed, too: {1}"
    4721 UNIT_NOT_RELOADED "systemd's reload of {0} has the result \"{1}\"; see `journalctl -u {0}`"
    4722 UNIT_CANNOT_RELOAD "{0} has no ExecReload=; set reload.signal or reload.command"
    4723 RESTARTED_FOR_FILE "{0} is restarted on {1} instead of reloaded, because it reads {2} only at its \
        start"
    4724 CHANGED_ON_HOST "{0} was changed outside Holdfast, and the next start or reload overwrites it; to \
        keep the change, put it into the workload file or the secret"
    4725 ACCESS_CHANGED_ON_HOST "the owner or mode of {0} was changed outside Holdfast, and the next start \
        or reload resets it; to keep the change, put it into the workload file"
    4726 REMOVED_ON_HOST "{0} was removed outside Holdfast; the next start or reload installs it again"
    4727 CHANGE_KEPT "a local change of {0} was overwritten, and is saved as {1}; delete that copy if you \
        don't need it"
    4728 HOST_PATH_NOT_COPIED "the project has had {0} from its host, and those files weren't copied in. Delete \
        the workload, and apply it with --keep-data on the host that ran it last"
}
