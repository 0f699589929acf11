# shellcheck shell=sh
FINISH_UPGRADE='dpkg --configure holdfast'

# Obeys the host's policy-rc.d, and starts only enabled units.
invoke_service() { deb-systemd-invoke "$@"; }
add_system_group() { addgroup --quiet --system "$1"; }
