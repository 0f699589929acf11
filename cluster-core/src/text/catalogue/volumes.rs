//! Replicated data directories.

templates! {
    4300 ONLY_SINGLETONS "workload {0}: only a singleton can have data.copies"
    4301 INVALID_SETTING "workload {0}: its {1} isn't valid for a replicated directory"
    4302 PATH_IS_FIXED "workload {0}: data.path must stay {1} while data.copies is set, added or removed"
    4303 STILL_STOPPING "workload {0}: its previous volume is still stopping; apply it again in a few seconds"
    4304 UNKNOWN_SOURCE "workload {0}: data.from names {1}, which is not a node of this cluster"
    4305 FOLLOWS_SERVICE "{0} is the volume of {1}; run this command for {1}"
    4306 NO_TARGET "{0} can only move to a host that can run it and has an up-to-date copy; see `holdfast \
        workload show {0}`"
    4307 NO_VOLUME "{0} has no data.copies"
    4308 VERIFICATION_ORDERED "the copies of {0} are being compared"
    4309 VOLUME_MOVES "its volume is being unmounted"
    4310 LAST_PASS "the last changes of its data directory are being copied"
    4311 AWAITS_VOLUME "waiting for its volume"
    4312 FILLING "the volume of {0} is {1}% full"
    4313 TOO_FEW_HOSTS "the volume of {0} has hosts for {1} of its {2} copies"
    4314 COPY_FAILS "the copy of {0} on {1} has a problem: {2}"
    4315 CATCHES_UP "the copy of {0} on {1} is catching up ({2}%)"
    4316 NOT_CONNECTED "the copy of {0} on {1} (TCP port {2}) isn't receiving writes"
    4317 UNPROTECTED "no copy confirms the writes of {0}: its newest data is only on {1}"
    4318 WRITES_WAIT "the writes of {0} on {1} are waiting for a copy to confirm them"
    4319 ADOPTING "the data directory of {0} on {1} is being copied into its volume"
    4320 MOUNTING "the volume of {0} isn't mounted on {1} yet"
    4321 AWAITS_COMPLETE_COPY "the volume of {0} is waiting for a copy with every write, on {1}. To continue \
        without the last writes, run `holdfast workload promote {0} --accept-loss`"
    4322 NEWEST_UNKNOWN "{0} has had a volume before, but it isn't known which image has the newest data. To use \
        the best image that is available, run `holdfast workload promote {0} --accept-loss`"
    4323 AWAITS_SOURCE "the volume of {0} is waiting for {1}, which has its data"
    4324 EXAMINING "the volume of {0} is waiting for its hosts to report what they have in {1}"
    4325 AMBIGUOUS "the data of {0} may be in {2} on any of {1}. Set data.from to the host with the right data"
    4326 ADVICE "`holdfast workload show {0}` shows the state of each copy."
    4327 RESOLVED "this problem of the volume of {0} is resolved"
    4328 NOT_MOUNTED "its volume isn't mounted on this host"
    4329 LOST "its volume has failed or was unmounted"
    4330 MOVED_DURING_ADOPTION "{0} has moved to another host while its directory was being copied"
    4331 OTHER_SOURCE "workload {0}: data.from names {1}, but the service has last run on {2}"
    4332 NO_ROOM_FOR_RESTORE "the volume of {0} has no room for a snapshot beside its present files; raise \
        data.size first"
    4333 NO_COPY_FITS "{0} may not run on any host that has its data"
    4334 CANNOT_TAKE_OVER "{0} has a copy on {1}, but couldn't start there: {2}"
}
