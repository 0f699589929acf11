# shellcheck shell=sh
# What every package format does at a removal. Needs install.sh.

# Whether workloads run without an agent, under their guards.
has_workloads() {
  for process in /proc/[0-9]*; do
    case $(readlink "$process/exe" 2>/dev/null) in
      /usr/bin/holdfast*) ;;
      *) continue ;;
    esac
    case $(tr '\0' ' ' <"$process/cmdline" 2>/dev/null) in
      *' guard '*) return 0 ;;
    esac
  done
  return 1
}

before_removal() {
  has_systemd || return 0
  if ! is_active holdfast.service && [ -s /var/lib/holdfast/node.json ] && has_workloads; then
    echo "The agent is started, to move the workloads that still run here"
    systemctl start holdfast.service || true
    tries=0
    # 2 is a cluster without a leader, or an agent that doesn't know the leader yet.
    until holdfast status --brief >/dev/null 2>&1 || [ $? -lt 2 ] || [ $tries -ge 20 ]; do
      tries=$((tries + 1))
      sleep 1
    done
  fi
  if is_active holdfast.service; then
    echo "Moving the workloads of this host to others, which may take as long as their stop_timeout"
    # The agent looks for this file when it is stopped.
    trap 'rm -f /run/holdfast/removal' EXIT
    trap 'exit 1' HUP INT TERM
    mkdir -p /run/holdfast
    touch /run/holdfast/removal
    # Not by invoke_service, which a policy may forbid: a purge then deletes the data of a running agent.
    systemctl stop holdfast.service
    echo "Any other hosts of the cluster will report this one as dead. To remove it permanently, run \`holdfast node remove $(uname -n)\` there"
  fi
  # The interface by which systemd-resolved asks the agent.
  if grep -qs holdfast-dns: /proc/net/dev; then
    holdfast remove-resolver || true
  fi
}

# The drop-ins with which Holdfast keeps systemd from starting the units that it ran. With -left, those that only say
# which units it has disabled.
drop_ins() { grep -sl '^# Written by Holdfast' /etc/systemd/system/*/"50-holdfast$1.conf" || true; }

after_removal() {
  rm -f /run/systemd/system/holdfast-shutdown.service
  rm -f /run/systemd/system/holdfast.slice.d/50-holdfast.conf /run/systemd/system/holdfast-.slice.d/50-holdfast.conf
  reload_systemd
  if [ -n "$(drop_ins)" ]; then
    echo "Units that Holdfast ran don't start on this host, as others may run them now. Deleting these files" \
      "gives them back to systemd:"
    drop_ins | sed 's/^/  /'
  fi
  if [ ! -e /etc/firewalld/services/holdfast.xml ] && grep -qs 'service name="holdfast"' /etc/firewalld/zones/*.xml; then
    say "firewalld still has rules for the service holdfast, which no longer exists; remove them before its next reload"
  fi
}
