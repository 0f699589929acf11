# shellcheck shell=sh
# The RPM package installs, upgrades and is erased with its scripts. Debian's rpm knows no installed dependencies.
. /opt/functions.sh

rpm --install --nodeps /opt/holdfast.rpm | grep 'holdfast ca init'
getent group holdfast
not systemctl is-active holdfast
found_cluster

agent_before=$(agent)
work_before=$(work)
rpm --upgrade --nodeps /opt/newer.rpm
[ "$(rpm --query --queryformat '%{VERSION}' holdfast)" = 999 ]
[ "$(agent)" != "$agent_before" ]
await holdfast status
[ "$(work)" = "$work_before" ]

# An agent that couldn't start again keeps running, and the upgrade can be finished later.
agent_before=$(agent)
echo 'zoen = "a"' >>/etc/holdfast/agent.toml
rpm --reinstall --nodeps /opt/newer.rpm 2>&1 | grep "couldn't start: .*zoen"
[ "$(agent)" = "$agent_before" ]
sed -i /zoen/d /etc/holdfast/agent.toml
/usr/libexec/holdfast/finish-upgrade
[ "$(agent)" != "$agent_before" ]
[ "$(work)" = "$work_before" ]

rpm --erase holdfast
not work
not systemctl is-active holdfast
not ls /usr/bin/holdfast
[ -s /var/lib/holdfast/node.json ]
[ -s /etc/holdfast/agent.toml ]

rpm --install --nodeps /opt/newer.rpm
await work
