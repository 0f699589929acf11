# shellcheck shell=sh
FINISH_UPGRADE=/usr/libexec/holdfast/finish-upgrade
# Exists until the agent runs the installed version. Unlike dpkg, rpm doesn't record that a script has failed.
UNFINISHED=/run/holdfast/upgrade-unfinished

# Starts only enabled units.
invoke_service() {
  if [ "$1" != start ] || systemctl --quiet is-enabled "$2"; then
    systemctl "$@"
  fi
}

add_system_group() { groupadd --system "$1"; }
