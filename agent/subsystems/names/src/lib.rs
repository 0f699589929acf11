//! Answers DNS for the workloads and nodes of the cluster.
