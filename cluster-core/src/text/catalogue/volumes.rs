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
    4331 OTHER_SOURCE "workload {0}: data.from names {1}, but the service has last run on {2}; apply \
        the file without data.from"
    4332 NO_ROOM_FOR_RESTORE "the volume of {0} has no room for a snapshot beside its present files; raise \
        data.size first"
    4333 NO_COPY_FITS "{0} may not run on any host that has its data"
    4334 CANNOT_TAKE_OVER "{0} has a copy on {1}, but couldn't start there: {2}"
    4335 AWAITS_REPORTS "the volume of {0} is waiting for {1} to report what is in {2}"
    4336 AWAITS_HOSTS "the volume of {0} is waiting for {1}, which may have its newest data. To continue without \
        that data, run `holdfast workload start {0} --accept-loss`"
    4337 HOST_UNREADABLE "the volume of {0} is waiting, because it is unknown which data {1} has: {2}. To continue \
        without that host, run `holdfast workload start {0} --accept-loss`"
    4338 IMAGES_MISSING "no host has an image of the volume of {0}. Move the images back into the directory \
        volumes of each host's data_dir. To continue with the newest snapshot, or without data, run `holdfast \
        workload start {0} --accept-loss`"
    4339 WRITTEN_TWICE "the data of {0} was written in more than one place, so you must choose, and the \
        other data is kept: {1}"
    4340 NEWEST_MISSING "the newest data of {0} wasn't found, so you must choose, and the \
        other data is kept: {1}"
    4341 CHOICE "for {0} on {1} ({2}, last written {3}), run `{4}`"
    4342 EMPTY_CHOICE "to begin with the newest snapshot, or else without data, run `{0}`"
    4343 NOTHING_TO_CHOOSE "{0} isn't waiting for a choice of its data"
    4344 BEGINS_EMPTY "no host has data of {0}, so its volume begins empty"
    4345 BEGINS_WITH_DIRECTORY "the volume of {0} begins with the directory on {1}"
    4346 CONTINUES_WITH_IMAGE "the volume of {0} continues with the image on {1}"
    4347 LOSS_ACCEPTED "{0} may continue with the best data that is available, without later writes"
    4348 COPY_ADDED "{0} gets a new copy, to replace one that leaves its host"
    4349 COPY_RETIRED "the copy of {0} on {1} is retired; its image stays on that host"
    4350 COPY_MOVES "the copy of {0} on {1} is being replaced, because placement.require excludes that host"
    4351 COPY_STAYS "placement.require excludes {1}, but the copy of {0} stays there until another host has \
        replaced it"
    4352 DAMAGE_FOUND "the copy of {0} on {1} was found to be damaged"
    4353 DAMAGED "the copy of {0} on {1} is damaged{2}. Check that host's disk, and run `holdfast data verify {0} \
        --repair`"
    4354 NO_MAJORITY "the copies of {0} differ{1}, and no majority shows which one is right. `holdfast data verify \
        {0}` names the choices"
    4355 AFFECTED_FILES " (affected: {0})"
    4356 DAMAGE_OR_LOSS "only the copy of {0} on {1} has every write, and it is damaged. To continue with the \
        damage, run `holdfast workload promote {0} --to {1} --accept-loss`. To continue with an intact copy, \
        without the last writes, run `holdfast workload promote {0} --accept-loss`"
    4357 REBUILD_FROM_DAMAGED "the primary copy of {0} on {1} is damaged, so no copy is rebuilt from it"
    4358 WRITTEN_BESIDE "files in {2} on {1} were written beside the volume of {0}, so the service doesn't see \
        them (count: {3}, newest: {4}). They are kept until you move or delete them"
    4359 ORIGINAL_IN_USE "these programs on {1} still use the original directory of {0} instead of its volume: \
        {2}. Restart them, and have them use the files in {3}"
    4360 DIRECTORY_STAYS "only {1} has the files of {0}, in {2}; add data.copies or data.backup to move them, or \
        accept their loss with --accept-loss"
    4361 AWAITS_DIRECTORY "waiting for {1}, the only host with the files in {2}. To start without them, run \
        `holdfast workload start {0} --accept-loss`"
    4362 ONLY_COMPLETE_COPY "only {0} has every write of {1}. Wait until another copy confirms, or give these \
        writes up with `holdfast node remove {0} --accept-loss`"
    4363 DATA_IN_IMAGES "workload {0}: its newest data is in the images of a deleted volume, on {1}. Apply it with \
        data.copies to continue with that data; afterwards you can remove data.copies. To start without that data, \
        add --replace-data"
    4364 NOTHING_TO_REPLACE "--replace-data would have no effect, so nothing was applied. If a volume waits for a \
        choice of its data, `holdfast workload show` names the commands"
    4365 NO_SUCH_DATA "{1} has no usable data of {0} at {2}; see `holdfast data list {0}`"
    4366 DIRECTORIES_DIFFER "the data of {0} may be in {2} on any of {1}. Set data.from to the host with the right \
        data, or choose now: {3}"
    4367 REMOUNTED "the volume of {0} is mounted again, because its host can't grow a mounted file system"
    4368 PROJECT_RENAMED "workload {0}: it would start empty, but the deleted workload {1} had the same \
        services, and its data is in images on {2}. Continue with --name {1}, or start without that data with \
        --replace-data"
    4369 DIRECTORY_EXCLUDED "workload {0}: placement.require excludes {1}, the only host with its files in \
        {2}. First add data.copies or data.backup, or move it without its files with `holdfast workload migrate \
        {0} --accept-loss`"
    4370 CANNOT_GROW_FOR_RESTORE "the volume of {0} must grow for a snapshot beside its present files, but \
        {1} reports no space for that. Free space there; after an upgrade of Holdfast, run `holdfast workload \
        restart {0}.data`"
    4371 RESTORED_WITHOUT_VOLUME "{0} got a volume after the ledger was saved, so its newest data is in \
        images on {1}. Apply its file with data.copies. To start without that data, run `holdfast workload start \
        {0} --accept-loss`"
    4372 RENAMED_ELSEWHERE "workload {0}: placement.require excludes {1}, the only host with the files that \
        {3} had in {2}. To start without them, add --replace-data"
    4373 FORMER_HOST_EXCLUDED "workload {0}: placement.require excludes {1}, the only host with its files in \
        {2}. First apply it without that requirement. Then add data.copies, or move it without its files with \
        `holdfast workload migrate {0} --accept-loss`"
    4374 PATH_NESTED "workload {0}: data.path overlaps {1}, whose files are in the images of a deleted volume, on \
        {2}. First apply it with that path. Then remove data.copies to get a plain directory, and add it again \
        with the new path. To start without those files, delete the images that `holdfast data list` shows"
    4375 INVALID_IGNORED_PATHS "workload {0}: data.ignore takes up to {1} absolute paths, without `*` and `..`"
    4376 UNREPLICATED_FILE "a failover would lose {0}, which the service writes outside data.path; move the file \
        there, or list it or its directory in data.ignore"
    4377 UNREPLICATED_CONTAINER_FILE "a failover would lose {0}, which a container writes outside the workload's \
        data; save the file and mount its directory from that data, or list it or its directory in data.ignore \
        (--ignore for a Compose file)"
    4378 DATABASE_MOUNTED_AS_FILE "{0} is a database that is mounted as one file. Its journal stays in the container, \
        so a failover can lose commits or corrupt the database; mount its directory instead"
    4379 PROJECT_RENAMED_WITH_IMPORTS "workload {0}: it would start with the host's files, but the deleted workload \
        {1} had the same services, and its data in images on {2} may be newer. Continue with --name {1}, or start \
        with the host's files with --replace-data"
    4380 FORMER_NAME_STOPPING "workload {0}: the deleted workload {1} ran the same service, and is still stopping with \
        its data; apply it again in a few seconds"
    4381 LATER_NAME "the deleted workload {0} had the same services, and has run more recently. To continue with its \
        data instead, delete this workload, and apply the file with --name {0}"
    4382 NO_USABLE_COPY "the remaining copies of {0} are empty or were catching up, so none can be used. Bring a host \
        with a complete copy back. If all are lost for good, remove them, delete {0} and apply it again; `holdfast \
        workload start {0} --accept-loss` then says how to begin with a backup"
    4383 SERVER_TOO_OLD "the volume server of {0} on {1} was started by an earlier release, which has no data.also; \
        run `holdfast workload restart {0}.data` first"
    4384 COPYING_DIRECTORIES "{0} is waiting for {1} to copy the directories that were added to data.also or \
        removed from it"
    4385 CATCHES_UP_UNUSABLE "the copy of {0} on {1} is catching up ({2}%), and can't be used until it has finished"
    4386 ROLLING_BACK "the copy of {0} on {1} is being rolled back to its last consistent state"
    4387 RESERVE_BEHIND "the reserve copy of {0} on {1} has been behind for more than {2}"
    4388 UNDECLARED_FILE "a failover would lose {0}, which the service writes; add the section data with copies or \
        backup, or data = \"none\" if its files needn't move"
    4389 REDIS_WITHOUT_LOG "a failover would lose the last minutes of Redis, which has no append-only file in {0}; run \
        `redis-cli config set appendonly yes`, and set that in its configuration on all hosts. If it is only a cache, \
        add the directory to data.ignore"
    4390 LINK_OUT_OF_DATA "{0} is a symbolic link to {1}, which isn't replicated or backed up; replace the link with \
        the data, or add the target to data.also or data.ignore"
    4391 NO_COPIES_WHILE_DRAINED "for data.copies, run `holdfast node undrain {0}` first"
}
