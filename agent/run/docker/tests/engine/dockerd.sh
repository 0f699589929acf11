# Runs dockerd in namespaces, and starts it again whenever it ends. $1 is its directory, and $2 the control group that is
# the root of its cgroup namespace. The file `flags` has further options for the next start.
set -e
if [ -z "$INSIDE" ]; then
  echo $$ >"$2/cgroup.procs"
  export INSIDE=1
  exec unshare --fork --pid --mount --uts --ipc --cgroup --net --kill-child sh "$0" "$@"
fi
mount --make-rprivate /
mount -t proc proc /proc
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t tmpfs tmpfs /run
ip link set lo up
# Controllers can only be passed on by groups without processes.
mkdir /sys/fs/cgroup/engine
echo 1 >/sys/fs/cgroup/engine/cgroup.procs
for controller in $(cat /sys/fs/cgroup/cgroup.controllers); do
  echo "+$controller" >/sys/fs/cgroup/cgroup.subtree_control || true
done
while true; do
  rm -f "$1/pid"
  dockerd -H "unix://$1/docker.sock" --data-root "$1/data" --exec-root "$1/exec" --pidfile "$1/pid" \
    --storage-driver=vfs --iptables=false --ip6tables=false --bip 172.30.0.1/24 $(cat "$1/flags") || true
  sleep 0.5
done
