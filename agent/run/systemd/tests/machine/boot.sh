#!/bin/sh
# Boots the systemd of a root directory. Runs in namespaces of its own, so everything that it mounts ends with them.
#
# boot.sh ROOT STATE KIND: STATE/opt is the machine's /opt. A machine of the kind `units` can change only
# /etc/systemd/system, which is STATE/changes. One of the kind `whole` can change everything, until it ends, and has a
# network of its own. So has `host-N`, whose changes are on a disk that outlives a boot.
set -eu
root=$1 state=$2 kind=$3

mount --make-rprivate /
number=1
case $kind in
  whole) mount -t tmpfs tmpfs "$state/changes" ;;
  host-*)
    number=${kind#host-}
    [ -e "$state/disk" ] || mkfs.ext4 -q "$state/disk" 8G >/dev/null
    mount -o loop "$state/disk" "$state/changes"
    mkdir -p "$state/changes/upper/etc"
    echo "shop-$number" >"$state/changes/upper/etc/hostname"
    printf '%032d\n' "$number" >"$state/changes/upper/etc/machine-id"
    ;;
esac
if [ "$kind" != units ]; then
  mkdir -p "$state/changes/upper" "$state/changes/work"
  mount -t overlay overlay -o "lowerdir=$root,upperdir=$state/changes/upper,workdir=$state/changes/work" "$root"
  ip link set lo up
  ip link add lan type veth peer name wire
  ip address add "10.0.0.$number/24" dev lan
  ip link set lan up
  ip link set wire up
else
  mount --bind "$root" "$root"
  mount -o remount,bind,ro "$root"
  mount --bind "$state/changes" "$root/etc/systemd/system"
fi
mount --bind "$state/opt" "$root/opt"
mount -t proc proc "$root/proc"
mount -t sysfs -o ro sysfs "$root/sys"
mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
for dir in run tmp dev; do
  mount -t tmpfs tmpfs "$root/$dir"
done
mkdir "$root/dev/pts" "$root/dev/shm"
mount -t devpts devpts "$root/dev/pts"
mount -t tmpfs tmpfs "$root/dev/shm"
make_device() { mknod -m 666 "$root/dev/$1" c "$2" "$3"; }
make_device null 1 3
make_device zero 1 5
make_device full 1 7
make_device random 1 8
make_device urandom 1 9
make_device tty 5 0
make_device ptmx 5 2
if [ -e "$state/disk" ]; then
  make_device fuse 10 229
  make_device loop-control 10 237
  for loop in $(seq 0 63); do mknod -m 600 "$root/dev/loop$loop" b 7 "$loop"; done
fi

exec chroot "$root" /usr/bin/env -i container=other PATH=/usr/sbin:/usr/bin:/sbin:/bin \
  /lib/systemd/systemd --system --log-target=journal
