//! The reasons that `holdfast status` gives for the health of the cluster.

templates! {
    2000 RULE_PARTLY_BLIND "A part of rule {0} has no value: {1}."
    2001 RULE_CANNOT_FIRE "Rule {0} can't fire now: {1}."
    2002 RULE_MATCHES_NO_NODE "no node matches its condition"
    2003 SIMILAR_NAME "{0}; a similar name is {1}"
    2004 RULE_MATCHES_NO_WORKLOAD "no workload matches its condition"
    2005 RULE_NEEDS_METRICS "it needs {0}, but no matching workload has `metrics` in its file"
    2006 HELD_HALF_CONNECTED "it was half connected when it died: it counts as alive after it was heard for {0} s without \
        a break, in {1} s at the earliest"
    2007 HELD_DISCONNECTED "it was disconnected, and counts as alive in {0} s"
    2008 ONE_RECORD "1 record"
    2009 RECORDS "{0} records"
    2010 OUTPUT_BYTES "{0} of output"
    2011 EXPORT_FAILING "The export {0} of {1} could send nothing to {2} for {3}: {4}."
    2012 EXPORT_LOSS "The export {0} of {1} has lost {2} since its agent's last start, the newest {3} ago: {4}."
    2013 SEVERAL_BUCKETS "{0} of {1} has several buckets; select one, such as le='0.5'"
    2014 HISTOGRAM "{0} of {1} is a histogram; select a quantile from 0 to 1, such as quantile='0.99'"
    2015 NO_SERIES "{0} has no series of {1} yet"
    2016 NO_METRIC "{0} exports no metric {1}"
    2017 NO_MATCHING_SERIES "no series of {0} of {1} has {2}; the values are {3}"
    2018 NO_LABEL "{0} of {1} has no label {2}"
    2019 KNOWN_LABELS "{0}; its labels are {1}"
    2020 NODE_HEARD_AGAIN "{0} is heard again: {1}."
    2021 NOT_ACCEPTED "{0} isn't accepted by {1}."
    2022 LEFT_BEHIND "the cluster was recovered on {0} at {1}, without {2}: run `holdfast rejoin` on {2} to have it join \
        the recovered cluster"
    2023 IN_OLD_CLUSTER "Two clusters run side by side, and this is the older one: {0}."
    2024 OLD_CLUSTER_RUNS "The cluster from before the recovery still runs on {0}, under the leader {1}: two clusters run \
        side by side. Run `holdfast rejoin` on each of these nodes, and start their agents again."
    2025 FOUNDERS_MISSING "There is no leader yet, as join.expect of {0} asks for {1} agents, and it knows {2}: start the \
        others, with the same join.seeds and join.expect."
    2026 SEED_HIDDEN "{0} answers at {1}, but announces {2}, which {3} can't reach ({4}): set listen.advertise in the \
        agent.toml of {0} to an address that all hosts reach, and restart its agent."
    2027 SEED_OF_OTHER_CLUSTER "The join.seeds of {0} name {1}, which belongs to another cluster: run `holdfast join` \
        there, so that it joins this one, or take it out of join.seeds."
    2028 JOIN_WITH_TOKEN "{0} isn't in the cluster that its join.seeds name, at {1}: run `holdfast token create --role \
        node` there, and then `holdfast join {1} --token TOKEN` on {0}."
    2029 JOIN_NEEDED "{0} isn't in the cluster that its join.seeds name, at {1}: run `holdfast join {1}` on {0}."
    2030 OWN_CLUSTER "{0} is a cluster of its own, and {1}, which its join.seeds name, doesn't answer ({2}): to join \
        another cluster, run `holdfast join HOST --token TOKEN` on {0}; if it is the first host, set join.expect = 1."
    2031 LEDGER_NOT_RECEIVED "it receives no updates of the ledger, so it gets no orders to start or stop"
    2032 NOT_A_MEMBER "This node isn't an active member: {0}"
    2033 MORE_RULES "Further rules that can't fire: {0}; see `holdfast doctor`."
    2034 TOO_FEW_VOTERS "The cluster should have {0} voters, and has {1}, as the leader can't give a vote to {2}: run \
        `holdfast doctor` there."
    2035 HOST_NOT_JOINED "The host {0} at {1} is heard, but hasn't become a member: run `holdfast status` there."
    2036 ADDRESS_LOST "The host of {0} has lost the address of {1}: check its cable and DHCP."
    2037 ADDRESS_CHANGED "The address of {0} has changed from {1} to {2}: if others have changed too, its join.seeds must \
        lead to one of them."
    2038 NODE_UNREACHABLE "{0} can't reach {1} at {2}: {3}."
    2039 SEED_UNREACHABLE "{0} can't reach {1}, which its join.seeds name: {2}."
    2040 INSTANCES_ISOLATED "On this host these are paused, or were stopped when their lease expired: {0}."
    2041 GUARD_RUNS "its guard runs"
    2042 GUARD_EXITED "its guard has exited"
    2043 INSTANCE_UNREADABLE "instance {0}: {1}; {2}"
    2044 EXIT_UNPROVEN "{0} can't start here: its last instance isn't proven to have exited: {1}. Kill these processes, \
        or restart the host."
    2045 ROLES_NOT_ENFORCED "Each certificate of the authority in [tls] may do everything: grant roles with `holdfast \
        access grant`, and then run `holdfast access enforce`."
    2046 LOCAL_USERS_ARE_ADMINS "Each user of {0} may run commands as the agent's user, as before the upgrade: set local \
        = \"viewer\" in [access] of its file, or \"admin\" to keep it."
    2047 NO_SIGNER "no living node"
    2048 ONLY_SIGNER "only {0}"
    2049 AUTHORITY_KEY_AT_RISK "The authority's key is on {0}: if it is lost, no certificate can be made or renewed. \
        Start the other voters, or make a new authority with `holdfast ca replace`."
    2050 RENEWAL_FAILED "The certificate or key of {0} can't be renewed: {1}."
    2051 NO_AUTHORITY "the ledger has no authority yet"
    2052 KEY_NOT_REPORTED "the key isn't reported yet"
    2053 VOTERS_UNKNOWN "the voters aren't known yet"
    2054 NO_CLUSTER "no cluster yet"
    2055 KEY_NOWHERE "no node has the authority's key"
    2056 OTHER_KEY "it has the key of another authority"
    2057 NO_LEADER_TO_SIGN "there is no leader"
    2058 CERTIFICATE_FILES_GONE "the certificate's files are gone from data_dir"
    2059 EXPORT_OF_NOTHING "The export {0} of {1} sends the output of workloads that don't exist: {2}; apply them, or \
        correct export.{0}.workloads."
    2060 DATA_DIR_UNWRITABLE "data_dir can't be written to ({0}); check its disk"
    2061 DATA_DIR_SLOW "the disk of data_dir took {0} s to write a line"
    2062 DATA_DIR_FULL "the disk of data_dir has {0} MB left; make room"
    2063 DATA_DIR_HANGS "the disk of data_dir doesn't answer"
    2064 NO_LAST_RESORT "Node {0} has no [last_resort], so it can't page anybody if the cluster loses its majority: set \
        last_resort.command in its agent.toml."
    2065 MORE_REASONS "There are {0} more reasons; see `holdfast failure list --open`."
    2066 STALE_ANSWER "This answer is what {0} knows by itself and was not read through the leader: it may be old."
    2067 AGENT_STARTING "No leader is known yet: the agent of {0} has just started and looks for its cluster; ask again \
        in a few seconds."
    2068 NO_VOTER_REACHED "There is no leader: {0} belongs to cluster {1} and reaches none of its voters; nothing is \
        moved or changed meanwhile; start or reconnect their agents."
    2069 NOT_JOINED "There is no leader: {0} hasn't founded or joined a cluster yet; check its join.seeds and \
        join.expect, and that the other agents run."
    2070 ELECTION_RUNNING "an election should end within seconds."
    2071 RESTART_VOTERS "start or reconnect the agents of {0}, or, if their disks are permanently lost, run `holdfast \
        raft recover` on {1}."
    2072 NO_LEADER "There is no leader: {0} hears {1} of {2} voters and {3} are needed; nothing is moved or changed \
        meanwhile; {4}"
    2073 LEASES_NOT_RENEWED "Without enough voters no lease is renewed: replicas and daemons keep running, databases and \
        jobs stop after a minute, and other singletons are paused or killed."
    2074 NEW_ADDRESSES "If all hosts have new addresses, start the agent of {0} once with `holdfast agent --join HOST`."
    2075 SINGLE_VOTER "If {0} is lost, all singletons stop"
    2076 VOTING_PAIR "If either of the two hosts is lost, the other one keeps its own work, but takes nothing over \
        without `holdfast raft recover`"
    2077 TWO_HOSTS "{0}: add a third host, or a witness, which runs no workloads."
    2078 START_AGENT "start the agent of {0} again"
    2079 START_AGENTS "start the agents of {0} again"
    2080 VOTER_SOON_REPLACED "otherwise another node soon votes instead"
    2081 ADD_VOTER "or add a node that can vote instead"
    2082 REPLACE_VOTER "add a node that can vote instead of the lost one at {0}"
    2083 NO_SPARE_VOTER "if one more is lost, all singletons stop"
    2084 SPARE_VOTERS "if {0} more are lost, all singletons stop"
    2085 VOTERS_OFFLINE "Only {0} of {1} voters are online, and {2}: {3}."
    2086 WORKLOAD_STARTING "Workload {0} is starting: {1}."
    2087 WORKLOAD_DOWN "No instance of workload {0} is running: {1}; see `holdfast workload show {0}`."
    2088 WORKLOAD_INCOMPLETE "Workload {0} runs {1} of {2} instances: {3}; see `holdfast workload show {0}`."
    2089 MISSING_INSTANCE "index {0} is {1}{2}"
    2090 BACKUP_FAILED "The data of {0} can't be backed up, so a lost host may lose it: {1}; try `holdfast backup now {0} \
        --index {2}`."
    2091 LEDGER_PARTLY_RESTORED "The ledger of cluster {0} is only partly restored, so no workload runs: repeat `holdfast \
        raft snapshot restore`, or give it up with `holdfast raft snapshot restore --cancel`."
    2092 LEDGER_BACKUP_FAILED "The ledger can't be backed up: {0}; the leader tries again within 5 minutes, and `holdfast \
        raft snapshot save FILE` writes a copy by hand."
    2093 STOP_UNCONFIRMED "Workload {0} was stopped but may still be running: these nodes haven't confirmed it and can't \
        receive commands: {1}."
    2094 SLOW_STOP "A stop is slow: {0}."
    2095 FAILURE_OF_NODE "{0} (node {1})"
    2096 FAILURE_OF_INSTANCE "{0} (workload {1}, index {2})"
    2097 OPEN_FAILURES "Open failures, by their ids: {0}; see `holdfast failure show ID`."
    2098 CHANNEL_FAILING "Channel {0} doesn't deliver ({1}): {2}; see `holdfast alert list`, and try `holdfast alert test {0}`."
    2099 NO_ALERT_ROUTE "No alert route is set, so nobody is notified of failures; apply one with `holdfast alert apply FILE`."
    2100 ONE_RETRIED "1 notification is being retried"
    2101 MANY_RETRIED "{0} notifications are being retried"
    2102 ONE_GIVEN_UP "1 notification was given up"
    2103 MANY_GIVEN_UP "{0} notifications were given up"
    2104 AND_OTHERS "{0} and {1} others"
    2105 NAME_TAKEN "The host at {0} (node {1}) can't join, as its name {2} belongs to node {3}: give it another name, \
        or, if node {3} is permanently gone, run `holdfast node remove {2}`."
    2106 VERSION_ON_NODES "{0} on {1}"
    2107 CLOCK_AHEAD "The clock of {0} is {1} ahead: correct it, and keep it synchronized with chrony or systemd-timesyncd."
    2108 CLOCK_BEHIND "The clock of {0} is {1} behind: correct it, and keep it synchronized with chrony or systemd-timesyncd."
    2109 MIXED_VERSIONS "The nodes run different versions ({0}): upgrade all to the newest. Until then, what it adds \
        isn't used."
    2110 SHORT_LEASE_EXPIRED "; its short lease has expired"
    2111 WORKLOADS_CONTINUE " and its workloads keep running while its lease is renewed"
    2112 AGENT_STOPPED "The agent of {0} was stopped, and its host answers{1}; start the agent there (`systemctl start \
        holdfast`), or move its work with `holdfast node drain {0}`."
    2113 AGENT_GONE "The agent of {0} is gone, but its host answers{1}; restart the agent there (`systemctl restart \
        holdfast`) and look at its log."
    2114 AGENT_STALLED "The agent of {0} doesn't respond, but its host answers{1}; restart the agent there (`systemctl \
        restart holdfast`) and look at its log; if the agent is running normally, a firewall may block its TCP port."
    2115 NODE_IN_DRILL "Node {0} is silent for a drill; `holdfast drill --undo` ends it."
    2116 CONFIRM_OFF "once it is certainly off, run `holdfast node confirm-off {0}`"
    2117 REMOVE_NODE "remove it with `holdfast node remove {0}`"
    2118 NODE_DEAD "Node {0} is dead: restart its host or its agent, or {1}."
    2119 VERDICT_SOON "within seconds it will recover or be declared dead"
    2120 NO_VERDICT "without a leader it can't be declared dead"
    2121 NODE_SUSPECT "Node {0} is suspect, as its heartbeats are missing; {1}; check its host and its network."
    2122 CANNOT_FENCE ", and can't be switched off ({0})"
    2123 WAITS_FOR_FENCE "The host of {0} must be off before {1} may start elsewhere{2}: if it stays on, switch it off by \
        hand, and run `holdfast node confirm-off {0}`."
    2124 FENCE_FAILED "The host of {0} couldn't be switched off ({1}): test the fencing with `holdfast fencing test`."
    2125 FENCE_TEST_FAILED "The host of {0} couldn't be switched off if it died ({1}): test the fencing with `holdfast \
        fencing test`."
    2126 NODES_UNCONFIRMED "The cluster was recovered without {0}, which may still run workloads: no singleton starts \
        until each of these nodes is off and confirmed with `holdfast node confirm-off NODE`."
    2127 NODE_SICK "Node {0} reports that it can't do its work, and gets no new instances: {1}."
    2128 NODE_HELD_BACK "Node {0} gets no new instances: {1}; it becomes eligible again after 10 healthy minutes, or with \
        `holdfast node undrain {0}`."
    2129 QUARANTINE_SKIPPED "Node {0} isn't quarantined although {1}, because {2}; check its host and its network."
    2130 AWAY_UNWANTED "{0} should stop, but may still run on {1}, which can't be reached."
    2131 AWAY "{0} may still run on {1}, which can't be reached."
    2132 OLD_LEASE_KIND "Some workloads still react to a network outage as they did before an upgrade or a change in the \
        number of hosts ({0}): when convenient, run `holdfast workload restart NAME` for each."
    2133 JOB_FAILED "The last run of {0} has failed: {1}."
    2134 DATA_LINK "Some data of {0} isn't backed up and doesn't move with it: {1} is a symbolic link to {2}; replace the \
        link with the data, or with a bind mount."
    2135 LEFT_DATA_NOT_SAVED " {0} can't save them: {1}."
    2136 LEFT_DATA_UNSAVED_YET " {0} saves them as soon as its agent runs."
    2137 DATA_LEFT "{0} went on with older data: {1}.{2} `holdfast backup restore {0}{3} --snapshot {4}` brings them \
        back, in the place of what was written since; `holdfast backup discard {0} {4}` discards them."
    2138 WORKLOADS_NOT_SHOWN "{0} workloads aren't shown here, as there are too many; see `holdfast workload list`."
    2139 NODES_NOT_SHOWN "{0} nodes aren't shown here, as there are too many; see `holdfast node list`."
    2140 WEB_CERTIFICATE_EXPIRED "has expired, so browsers refuse it"
    2141 WEB_CERTIFICATE_EXPIRES "expires in {0}"
    2142 RENEW_WEB_CERTIFICATE "The dashboard's certificate {0}: renew {1}."
    2143 OLD_WEB_CERTIFICATE "The dashboard keeps its old certificate"
    2144 AGENT_WEB_CERTIFICATE "The dashboard has the agent's certificate, which browsers don't know"
    2145 LOCAL_DASHBOARD "The dashboard is served on this host only, until its agent is started again"
    2146 WEB_CERTIFICATE_UNUSABLE "{0}: {1}."
    2147 DATABASE_PROBLEM "{0}."
    2148 ADDRESS_PROBLEM "{0}."
    2149 DRILL_RUNNING "A drill is under way, for {0} at most: `holdfast drill --undo` ends it."
    2150 CANNOT_TAKE_OVER "{0} couldn't start {1}: {2}."
    2151 RULE_FIRING "The critical alert {0} is firing: {1}; see `holdfast alert list`."
    2152 SECRET_MISSING "Nothing can be sent through {0}: {1}."
    2153 SECRET_UNREADABLE "The leader {0} can't send through {1}: {2}."
    2154 FORECAST_NO_MAJORITY "no majority of the voters is left, so nothing may run"
    2155 FORECAST_CIRCUIT_BREAKER "the circuit breaker holds back all moves, because too many nodes are lost at once"
    2156 FORECAST_OWN_NODE "it belongs to its node, and starts again when the node is back"
    2157 FORECAST_ONE_SERVER "the database accepts writes without this server, which stays with its node"
    2158 FORECAST_NO_PRIMARY "the database accepts no writes: no server that is left has every commit"
    2159 FORECAST_MOVE_AFTER "waits {0} for its host to return (recovery.move_after)"
    2160 FORECAST_RUN_FAILED "the run fails, because it has no attempt or no time left"
    2161 FORECAST_WAITS "it still waits at the end of the simulation"
    2162 FORECAST_JOB_FINISHES "the drain waits until the job has finished"
    2163 FORECAST_NO_SUCCESSOR "no other node is ready to take over"
    2164 FORECAST_DELAYED "{0} {1} would be down for {2}: {3}."
    2165 FORECAST_LOST_WRITES "{0} {1} would start without the writes of the last {2}, which no snapshot has."
    2166 FORECAST_TAKEOVER "The primary of {0} would move from {1} to {2}. Writes would fail for at least {3}."
    2167 FORECAST_STAYS "{0} {1} would keep running on {2}: {3}."
    2168 VOTES_PENDING "The cluster can't survive the loss of a voter yet, because it has only {0} of the 3 voters needed: \
        keep all hosts running until the new ones vote, which normally takes up to 15 s."
    2169 VOTERS_LIMITED "The cluster can't survive the loss of its voter, because it is limited to one: run `holdfast raft \
        voters 3`."
    2170 VOTERS_UNAVAILABLE "The cluster can't survive the loss of a voter, because it has only {0} of the 3 voters needed: \
        another node can vote once it is online, upgraded, and neither drained nor quarantined."
    2171 AGENTS_OUTDATED "Holdfast on {0} still runs replaced programs or libraries ({1}): run `systemctl restart \
        holdfast` there, one host at a time. Workloads keep running."
    2172 WORKLOADS_OUTDATED "Instances of {0} still run replaced programs or libraries ({1}): run `holdfast workload \
        restart --outdated`."
    2173 PUBLIC_PASSWORD "Anyone who can read the backups of {0} can decrypt them. Choose a password with `holdfast \
        secret set backup-password`, keep a copy outside the cluster, and run `{1}`."
    2174 FORMER_PASSWORD "The backups of {0} still have their former password. Run `{1}`."
    2175 ARCHIVE_NOT_ENCRYPTED "The archive of {0} isn't encrypted. Choose a password with `holdfast secret set \
        backup-password`, keep a copy outside the cluster, and apply the workload with a new `archive.to`. Earlier \
        times are then only in the former archive, which stays readable until you delete it. Or accept this with \
        `archive.password = \"none\"`."
    2176 SHORT_RETENTION "The backups of {0} have the short retention of release 0.4. To also keep daily, weekly and \
        monthly snapshots, apply the file again."
    2177 SHORT_LEDGER_RETENTION "Only the newest backups of the ledger are kept. To also keep daily, weekly and \
        monthly ones, run `holdfast raft snapshot schedule` again."
    2178 JOB_REPEATS "A failed run of {0} is repeated, which was the default of release 0.4. Apply the file again to \
        end or confirm that."
    2179 MAJORITY_LOST_ADVICE "Run `holdfast status` on each host that you can reach. If none has a leader, start the \
        missing voters. If one has a leader, only {0} is cut off."
}
