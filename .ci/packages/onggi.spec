# `tree` has the files that debhelper installed for the .deb.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

Name:     onggi
Version:  %{release_of_binary}
Release:  %{revision}
Summary:  Self-hosted, S3-compatible object store with a drive on top
License:  Apache-2.0
Requires: systemd
Recommends: ca-certificates, poppler-data, poppler-utils

%description
Onggi stores objects on one machine or on many, each on several disks, and
serves them to S3 clients. Its drive has folders, revisions, a trash, sharing
and sync, in the browser and in clients of other drives.

%install
mkdir -p %{buildroot}/usr/share/zsh
cp -a %{tree}/etc %{tree}/usr %{buildroot}
cp -a %{tree}/lib/. %{buildroot}/usr/lib
mv %{buildroot}/usr/share/zsh/vendor-completions %{buildroot}/usr/share/zsh/site-functions
mkdir -p %{buildroot}/usr/share/licenses/onggi
mv %{buildroot}/usr/share/doc/onggi/copyright %{buildroot}/usr/share/licenses/onggi
rm -r %{buildroot}/usr/share/doc

%files
%dir /etc/onggi
%config(noreplace) /etc/onggi/onggi.toml
%license /usr/share/licenses/onggi/copyright
/usr/bin/onggi
/usr/lib/systemd/system/onggi.service
/usr/lib/sysusers.d/onggi.conf
/usr/lib/tmpfiles.d/onggi.conf
/usr/share/bash-completion/completions/onggi
/usr/share/fish/vendor_completions.d/onggi.fish
/usr/share/man/man1/*
/usr/share/zsh/site-functions/_onggi

# The argument is the number of installed versions afterwards.
%post
systemd-sysusers onggi.conf
systemd-tmpfiles --create onggi.conf
systemctl daemon-reload >/dev/null 2>&1 || :

%preun
[ "$1" -gt 0 ] || systemctl --no-reload disable --now onggi.service >/dev/null 2>&1 || :

%postun
systemctl daemon-reload >/dev/null 2>&1 || :
[ "$1" -eq 0 ] || systemctl try-restart onggi.service >/dev/null 2>&1 || :
