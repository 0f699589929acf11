# shellcheck shell=sh disable=SC2034,SC2154
# Which commit the source is, and what follows for a package: its version, its time and its files. Needs common.sh.
#
# The source is a checkout, which may be shallow, or an archive. `git archive` writes the commit into the file `origin`.

in_checkout() { git -C "$source" "$@"; }

is_checkout() { [ -e "$source/.git" ] && in_checkout rev-parse --quiet --verify HEAD >/dev/null 2>&1; }

# Sets `commit`, which is empty if it is unknown, `commit_time`, and `description` as by `git describe`.
read_origin() {
  if is_checkout; then
    commit=$(in_checkout rev-parse HEAD)
    commit_time=$(in_checkout log -1 --no-show-signature --format=%ct)
    description=$(in_checkout describe --tags --match 'v*' 2>/dev/null) || description=
  else
    read -r commit_time commit description <"$source/deploy/package/origin"
    case $commit_time in
      *[!0-9]*) commit='' commit_time=$(stat -c %Y "$source/Cargo.toml") ;;
    esac
  fi
}

print_time() { date --utc --date="@$1" +%Y%m%d%H%M%S; }

# print_version RELEASED: the released version, or one between two releases that is higher for each later commit.
print_version() {
  read_origin
  if [ -z "$commit" ]; then
    # With the version of the release, package managers would refuse the packages of later commits.
    say "the commit is unknown, because git can't read this source; --version gives the package another version"
    echo "$1~git$(print_time "$(date +%s)").unknown"
    return
  fi
  tag=v$(echo "$1" | tr '~' -)
  snapshot=git$(print_time "$commit_time").$(printf %.8s "$commit")
  case $description in
    "$tag") printf %s "$1" ;;
    "$tag"-[0-9]*-g*) printf %s "$1+$snapshot" ;;
    *) printf %s "$1~$snapshot" ;;
  esac
  # Package managers don't replace a package by another one with the same version.
  if is_checkout && ! in_checkout diff --quiet HEAD; then
    printf %s "+edited$(print_time "$(date +%s)")"
  fi
  echo
}

# list_files DIRECTORY PATH...: the project's files below these paths, relative to a directory of the source. Everybody
# can read a package's files, so this leaves out what people have added, such as the passwords for an example.
list_files() (
  cd "$source/$1" || exit
  shift
  if is_checkout; then
    git -c core.quotePath=false ls-files -- "$@" | while read -r file; do [ ! -e "$file" ] || echo "$file"; done
  else
    # Without Git, added files can only be guessed: hidden files, and files that are less readable than Cargo.toml.
    readers=$(printf %o $((0$(stat -c %a "$source/Cargo.toml") & 044)))
    find "$@" -name '.?*' -prune -o -type f -perm "-$readers" -print
  fi
)
