# shellcheck shell=sh
# Functions for the scripts that run in a machine.

# Waits for up to a minute until the command succeeds.
await() {
  tries=0
  until "$@"; do
    tries=$((tries + 1))
    [ $tries -lt 300 ]
    sleep 0.2
  done
}

not() { if "$@"; then false; fi; }

agent() { systemctl show --value --property MainPID holdfast; }

# The process of the workload `work`.
work() { pgrep --full '^/bin/sleep 98765$'; }

apply_work() {
  printf '[workload.work]\nexec.command = ["/bin/sleep", "98765"]\n' | holdfast workload apply --wait -
  work
}

found_cluster() {
  # With the longer leases of this profile, the only voter has more time to restart.
  echo 'profile = "wan"' >>/etc/holdfast/agent.toml
  holdfast ca init --cluster shop
  systemctl enable --now holdfast
  await holdfast status
  apply_work
}
