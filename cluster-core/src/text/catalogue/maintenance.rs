//! Planned work: maintenance mode, package upgrades, and the stop of the whole cluster.

templates! {
    5100 CLUSTER "the cluster"
    5101 INVALID_DURATION "maintenance lasts from 1 second to {0} days"
    5102 BEGUN "{0} is in maintenance for {1}"
    5103 ENDED "the maintenance of {0} was ended"
    5104 EXPIRED "the maintenance of {0} has expired"
    5105 REFUSED "{0} is in maintenance, so it can only be stopped and started; `holdfast maintenance off` \
        ends that"
    5106 HALTED "{0}; not restarted during maintenance"
    5107 WAITS "waits for the end of maintenance"
    5108 MUTED "{0} is in maintenance"
    5109 OF_CLUSTER "The cluster is in maintenance for another {0}, set by {1}: no workload is restarted or \
        failed over. `holdfast maintenance off` ends it."
    5110 OF_WORKLOAD "{0} is in maintenance for another {1}, set by {2}: it isn't restarted or failed over. \
        `holdfast maintenance off {0}` ends it."
    5111 UNIT_STOPPED "{0} was stopped during maintenance"
    5112 STOPPED_BY_PACKAGE "{0} was stopped during a package upgrade, and waits for the package manager"
    5113 CLUSTER_STOP_ORDERED "the cluster was told to stop"
    5114 CLUSTER_STARTED "the cluster was started"
    5115 REFUSED_WHILE_STOPPED "the cluster is stopped; `holdfast cluster start` starts it"
    5116 CLUSTER_IS_STOPPED "The cluster is stopped, as {0} has ordered, and its hosts can be shut down. \
        `holdfast cluster start` starts it."
    5117 CLUSTER_IS_STOPPING "The cluster is being stopped, as {0} has ordered; still running: {1}. \
        `holdfast cluster start` starts it again."
}
