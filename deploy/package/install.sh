# shellcheck shell=sh
# What every package format does at an installation or upgrade. The format's system.sh defines FINISH_UPGRADE,
# invoke_service and add_system_group.

# How long a restarted agent may take to come back, in seconds. Its workloads may move after 60 s, by default.
BACK_WITHIN=30
# An agent is back once it has answered so many times in a row, one second apart.
ANSWERS=3
# Exists while an upgrade has stopped the agent and hasn't seen it come back.
RESTARTED=/run/holdfast/upgrade
# Exit codes of `holdfast agent --upgrade-step probe`.
HAS_LEADER=0
NO_LEADER=1

has_systemd() { [ -d /run/systemd/system ]; }
is_active() { has_systemd && systemctl --quiet is-active "$1"; }
reload_systemd() { ! has_systemd || systemctl --system daemon-reload || true; }
say() { printf 'holdfast: %s\n' "$*" >&2; }
property() { systemctl show --value --property "$1" holdfast.service; }

# Whether the service's process is an agent. It may have ended, or be a script that starts the agent.
is_agent() { [ "$(tr '\0' '\n' 2>/dev/null <"/proc/$1/cmdline" | sed -n 2p)" = agent ]; }

# as_agent PID FLAG...: runs the new program with the arguments and the environment of this agent, and further flags.
# Bash reads lists that are separated by NUL. The variables may hold secrets, so they aren't passed as arguments.
as_agent() {
  env -i PATH="$PATH" bash -c '
    mapfile -d "" -s 1 arguments <"/proc/$1/cmdline" && mapfile -d "" variables <"/proc/$1/environ" || exit 3
    for variable in "${variables[@]}"; do export "$variable" 2>/dev/null; done
    exec /usr/bin/holdfast "${arguments[@]}" "${@:2}"' bash "$@"
}

# await_agent WORST: waits until a probe of the agent ends with the exit code WORST or a better one.
await_agent() {
  deadline=$(($(cut -d. -f1 /proc/uptime) + BACK_WITHIN)) answers=0 answered_by=
  while :; do
    pid=$(property MainPID) code=0 cause=
    if is_agent "$pid"; then
      cause=$(as_agent "$pid" --upgrade-step probe 2>&1) || code=$?
    elif [ "$pid" = 0 ]; then
      code=3
    fi
    [ "$pid" = "$answered_by" ] || answers=0
    answered_by=$pid
    if [ $code -le "$1" ]; then answers=$((answers + 1)); else answers=0; fi
    if [ $answers -ge $ANSWERS ]; then
      [ $code = $HAS_LEADER ] || say "warning: the agent runs, but: $cause"
      rm -f $RESTARTED
      return 0
    fi
    [ "$(property ActiveState)" != failed ] || break
    [ $answers -gt 0 ] || [ "$(cut -d. -f1 /proc/uptime)" -lt $deadline ] || break
    sleep 1
  done
  say "the agent isn't back (the limit is $BACK_WITHIN s). Its service is $(property ActiveState)"
  [ -z "$cause" ] || echo "  $cause" >&2
  say "its last messages:"
  # Not by unit: the journal often can't tell the unit of a process that has ended at once.
  journalctl --quiet --no-pager --output cat --lines 5 --since "@$began" --identifier holdfast 2>&1 |
    sed 's/^/  /' >&2
  say "workloads of this host may stop after agent_timeout, or at once if the voters have no majority. Don't" \
    "upgrade other hosts yet. Correct the cause (\`journalctl -u holdfast -e\`, \`holdfast doctor\`) and run" \
    "\`$FINISH_UPGRADE\`, or install the previous version again"
  return 1
}

# Leaves an agent alone that doesn't run. Workloads keep running.
restart_agent() {
  case $(property ActiveState) in
    active | activating) action=try-restart ;;
    failed) [ -e $RESTARTED ] && action=restart || return 0 ;;
    *) rm -f $RESTARTED && return 0 ;;
  esac
  before=$(property MainPID) worst=$NO_LEADER
  if is_agent "$before"; then
    if ! cause=$(as_agent "$before" --check 2>&1); then
      say "the new version couldn't start: ${cause#holdfast: }"
      say "the running agent was left alone. Correct the cause, and run \`$FINISH_UPGRADE\`. If you change" \
        "the service's flags or variables for that, run \`systemctl daemon-reload; systemctl restart holdfast\` first"
      return 1
    fi
    as_agent "$before" --upgrade-step await-turn || true
    # An agent that reaches a leader now must do so afterwards.
    if as_agent "$before" --upgrade-step probe 2>/dev/null; then worst=$HAS_LEADER; fi
  fi
  began=$(date +%s)
  mkdir -p /run/holdfast
  touch $RESTARTED
  invoke_service $action holdfast.service || true
  if [ "$before" != 0 ] && [ "$(property MainPID)" = "$before" ]; then
    rm -f $RESTARTED
    say "the agent wasn't restarted, and runs on with its previous version: run \`systemctl restart holdfast\`"
    return 0
  fi
  await_agent $worst
}

# Starts the agent only if it is enabled.
start_agent() {
  began=$(date +%s)
  invoke_service start holdfast.service || true
  [ "$(property ActiveState)" != inactive ] || return 0
  mkdir -p /run/holdfast
  touch $RESTARTED
  await_agent $NO_LEADER
}

prepare_host() {
  # Its members are operators, as reference/cluster.md says.
  getent group holdfast >/dev/null || add_system_group holdfast
  # Left by a removal that was killed. With this file, a restart of the agent would stop all workloads.
  rm -f /run/holdfast/removal
  reload_systemd
  if [ -f /etc/systemd/system/holdfast.service ]; then
    say "/etc/systemd/system/holdfast.service hides the unit of this package; delete it if you don't need it"
  fi
}

# Not a configuration file of the package: hosts that join write their own, and upgrades would ask about it.
create_settings() {
  [ -e /etc/holdfast/agent.toml ] || install -m 600 /usr/share/holdfast/agent.toml /etc/holdfast/agent.toml
}

print_first_steps() {
  [ -e /var/lib/holdfast ] || cat <<'END'
The agent of Holdfast isn't started yet. On the first host of a cluster:
  holdfast ca init --cluster NAME && systemctl enable --now holdfast
  holdfast token create --role node
On each other host, with that token and the first host's address:
  holdfast join HOST --token TOKEN
END
  ! is_active firewalld.service || cat <<'END'
firewalld is running. Allow its service "holdfast" between the hosts: see /usr/share/doc/holdfast/guide/install.md.
END
  # Where systemd-resolved runs, the agent sets it up.
  is_active systemd-resolved.service || cat <<'END'
For names of workloads, such as db.CLUSTER.internal, install systemd-resolved, or add to this host's resolver:
  dnsmasq:      server=/CLUSTER.internal/127.0.0.1#7453
  unbound:      stub-zone: name: "CLUSTER.internal" stub-addr: 127.0.0.1@7453
                server: domain-insecure: "CLUSTER.internal" do-not-query-localhost: no
  resolv.conf:  nameserver 127.0.0.1 before the other servers, and listen.dns = 53 in /etc/holdfast/agent.toml
See /usr/share/doc/holdfast/reference/network.md.
END
}
