# shellcheck shell=sh
# The Debian package installs, runs the demo, a process and a unit, and is purged.
. /opt/functions.sh

apt-get install --yes --no-install-recommends /opt/holdfast.deb
[ "$(holdfast demo --once | tail -n 1)" = PASS ]
found_cluster
# The log of a unit comes from this release's journalctl.
printf '[Service]\nExecStart=sh -c "echo last words; sleep 0.1; exit 3"\n' >/etc/systemd/system/broken.service
systemctl daemon-reload
printf '[workload.broken]\nsystemd.unit = "broken"\n' | holdfast workload apply -
await sh -c 'holdfast workload logs broken | grep "last words"'
# Debian 11 has the systemd-resolved that can't ask an address on loopback. Later releases have it in another package.
if systemctl cat systemd-resolved >/dev/null 2>&1; then
  systemctl start systemd-resolved
  await resolvectl query work.shop.internal
  ip link delete holdfast-dns
  await resolvectl query work.shop.internal
fi
dpkg --purge holdfast
not work
not ls -d /var/lib/holdfast
