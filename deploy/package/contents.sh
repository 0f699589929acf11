# shellcheck shell=sh disable=SC2034,SC2154
# The arguments and files that all package formats share. Needs common.sh.

. "$source/deploy/package/origin.sh"

# prepare FORMAT [--version VERSION] [PROGRAM [DIRECTORY]]
#
# Puts the package's files into the directory `root`, which is inside the temporary directory `work`. Also sets
# `program`, `output`, `version`, `architecture` and `glibc`.
prepare() {
  format=$1
  shift
  read_arguments "$@"
  [ -n "$version" ] || version=$(print_version "$released")
  fix_timestamps
  make_work_directory
  root=$work/root
  add_programs
  add_help
  add_documentation
  glibc=$(glibc_needed_by "$root"/usr/bin/*)
  mkdir -p "$output"
}

read_arguments() {
  version=
  if [ "${1-}" = --version ]; then
    [ $# -gt 1 ] || fail "--version needs a version, such as 0.5.0"
    version=$2
    shift 2
  fi
  program=${1-$target_directory/dist/holdfast}
  output=${2-$target_directory/$format}
  [ -x "$program" ] || fail "there is no program $program; run \`cargo build --profile dist\`, or name another one"
  program=$(realpath "$program")
  architecture=$(architecture_of "$program")
  # Writes the manual pages and completions.
  native=${HOLDFAST_NATIVE:-$program}
  released=$("$native" --version) ||
    fail "$native doesn't run on this machine; set HOLDFAST_NATIVE to a build of the same commit that does"
  case $released in
    'holdfast '*) released=$(echo "${released#holdfast }" | tr - '~') ;;
    *) fail "$native isn't holdfast" ;;
  esac
}

# With the same program and commit, the package is the same, byte by byte.
fix_timestamps() {
  read_origin
  export SOURCE_DATE_EPOCH="${SOURCE_DATE_EPOCH:-$commit_time}"
}

# deliver FILE: moves a finished package to `output`, and prints its path. An interruption leaves an earlier one intact.
deliver() {
  partial=$output/.${1##*/}.partial
  rm -f "$partial"
  mv "$1" "$partial"
  mv -f "$partial" "$output/${1##*/}"
  echo "$output/${1##*/}"
}

add_programs() {
  install -D -m 755 "$program" "$root/usr/bin/holdfast"
  # Without this small program, `holdfast` runs the guards and the keeper itself.
  guard=$(dirname "$program")/holdfast-guard
  [ ! -e "$guard" ] || install -m 755 "$guard" "$root/usr/bin/holdfast-guard"
  install -D -m 644 "$source/deploy/systemd/holdfast.service" "$root/usr/lib/systemd/system/holdfast.service"
  install -D -m 644 "$source/deploy/firewalld/holdfast.xml" "$root/usr/lib/firewalld/services/holdfast.xml"
  install -D -m 644 "$source/deploy/package/agent.toml" "$root/usr/share/holdfast/agent.toml"
  install -D -m 644 "$source/deploy/needrestart/holdfast.conf" "$root/etc/needrestart/conf.d/holdfast.conf"
  mkdir -p "$root/etc/holdfast"
}

add_help() {
  "$native" man-pages "$root/usr/share/man/man1"
  gzip -9n "$root"/usr/share/man/man1/*
  add_completions bash bash-completion/completions/holdfast
  add_completions fish fish/vendor_completions.d/holdfast.fish
  case $format in
    debian) add_completions zsh zsh/vendor-completions/_holdfast ;;
    *) add_completions zsh zsh/site-functions/_holdfast ;;
  esac
}

add_completions() {
  mkdir -p "$root/usr/share/$(dirname "$2")"
  "$native" completions "$1" >"$root/usr/share/$2"
}

# copy_to_documentation DIRECTORY PATH...
copy_to_documentation() {
  list_files "$@" >"$work/files"
  (cd "$source/$1" && xargs -d '\n' cp --parents --target-directory="$doc" <"$work/files")
}

add_documentation() {
  doc=$root/usr/share/doc/holdfast
  mkdir -p "$doc"
  copy_to_documentation docs .
  copy_to_documentation deploy examples container grafana icinga2 nagios needrestart prometheus zabbix
  # Links to other files of the repository.
  find "$doc" -name '*.md' -exec sed -i -E 's#\.\./deploy/##g; s#\.\./CHANGELOG\.md#changelog.gz#g' {} +
  sed -i 's#](\.\./\.\./\.\./docs/#](../../#g' "$doc"/examples/*/README.md
  # Units, configuration files and messages of earlier releases name these pages.
  while read -r page successors; do
    printf 'This subject is covered by:\n\n' >"$doc/$page"
    for successor in $successors; do
      echo "- [$successor]($successor)" >>"$doc/$page"
    done
  done <"$source/deploy/debian/moved-pages"
  ln -s internals/adr "$doc/adr"
  gzip -9nc "$source/CHANGELOG.md" >"$doc/changelog.gz"
  if "$source/deploy/notices" >"$work/notices"; then
    gzip -9nc "$work/notices" >"$doc/libraries.gz"
  else
    say "the package lacks the licences of the libraries; don't give it to others"
  fi
  chmod -R u=rwX,go=rX "$doc"
}

# print_script NAME: prints a script that the package manager runs, with the functions that it calls. Each script is
# complete, because some run while the package's files are absent.
print_script() {
  printf '#!/bin/sh\nset -e\n'
  for part in "$format/system.sh" package/install.sh package/refusal.sh package/remove.sh "$format/$1"; do
    echo
    sed '/^# shellcheck/d' "$source/deploy/$part"
  done
}
