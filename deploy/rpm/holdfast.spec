# deploy/rpm/build defines the macros holdfast_*, and appends the description and the scripts.

# Formats that rpm 4.14 reads, whichever version builds the package.
%global _rpmformat 4
%global _binary_payload %{holdfast_payload}
%global _binary_filedigest_algorithm 8
# The files are packed as they are.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
# The same files give the same package.
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: holdfast
Version: %{holdfast_version}
Release: 1
Summary: Keeps services running when machines fail
License: Apache-2.0
AutoReqProv: no
%if %{defined holdfast_glibc}
Requires: glibc >= %{holdfast_glibc}, libgcc
%endif
Requires: bash >= 4.4, coreutils, grep, sed
Requires(pre): coreutils, grep, sed
Requires(post): coreutils, sed, /usr/sbin/groupadd
Recommends: ca-certificates, e2fsprogs
Suggests: pgbackrest
Suggests: restic

%install
mkdir -p "%{buildroot}"
cp -a "%{holdfast_root}/." "%{buildroot}"

%files
%defattr(-,root,root,-)
%dir /etc/holdfast
%config(noreplace) /etc/needrestart/conf.d/holdfast.conf
/usr/bin/*
/usr/lib/firewalld/services/holdfast.xml
/usr/lib/systemd/system/holdfast.service
/usr/libexec/holdfast
/usr/share/bash-completion/completions/holdfast
/usr/share/fish/vendor_completions.d/holdfast.fish
/usr/share/holdfast
/usr/share/zsh/site-functions/_holdfast
%doc /usr/share/doc/holdfast
%doc /usr/share/man/man1/*
%license /usr/share/licenses/holdfast
