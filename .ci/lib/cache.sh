# Keeps builds and installed programs between runs, also for a new clone.
#
# The cache is a copy of the checkout with a `target` of its own. Only files whose content differs are written to it, so
# cargo decides what to build again as in any other checkout. `CI_CACHE=` runs in the checkout itself.

CACHE=${CI_CACHE-/var/cache/holdfast-ci}
# Cargo never removes what an earlier version of a crate or of the compiler has left.
CACHE_LIMIT_GIB=40

# continue_in_cache SCRIPT [ARGUMENT...]: replaces this script by its copy, unless this is the copy.
# `CI_CHECKOUT` is the original directory afterwards.
continue_in_cache() {
  [ -z "${CI_CHECKOUT-}" ] || return 0
  export CI_CHECKOUT=$PWD
  # Developers may have turned incremental builds on, which would double the size of the cache.
  export CARGO_INCREMENTAL=0
  # Some tests run as other users.
  umask 022
  install_missing rsync=rsync
  [ -n "$CACHE" ] || return 0
  mkdir -p "$CACHE/holdfast/target"
  flock --nonblock "$CACHE/lock" true || echo "Waiting for another run that uses $CACHE."
  # Servers that a failed test leaves behind must not inherit the lock.
  exec flock --close "$CACHE/lock" bash -euc '. .ci/lib/cache.sh; update_cache; exec bash "$@"' cache "$@"
}

update_cache() {
  local copy=$CACHE/holdfast
  if [ "$(du --summarize --one-file-system --block-size=1G "$copy" | cut -f1)" -gt "$CACHE_LIMIT_GIB" ]; then
    echo "The cache is larger than $CACHE_LIMIT_GIB GiB, so it is emptied."
    rm -rf --one-file-system "$copy"
  fi
  rsync --recursive --links --perms --chmod=a+rX --checksum --delete --exclude=/target --exclude=/tests/fuzz/target ./ "$copy"
  cd "$copy" || exit
  echo "Running in $PWD."
}
