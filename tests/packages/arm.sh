# shellcheck shell=sh
# The ARM programs run an agent and a workload.
. /opt/functions.sh

holdfast --version | grep '^holdfast '
holdfast-guard --version | grep '^holdfast-guard '
holdfast agent --dev &
await holdfast status
apply_work
holdfast workload stop work
not work
