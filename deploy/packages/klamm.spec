# The template of the .rpm, which artifacts/packages.py fills in. The binary is packed as it is.
%global __os_install_post %{nil}
%global _build_id_links none
%global debug_package %{nil}
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: klamm
Version: $version
Release: 1
Summary: $summary
License: Apache-2.0
AutoReqProv: no
Requires: bash, /usr/sbin/useradd, /usr/sbin/groupadd$libraries

%description
$description

%install
cp -a '$files/.' %{buildroot}

%post
$installed
%preun
$removing
%postun
$removed
%files
%dir /etc/klamm
%config(noreplace) %verify(not group) /etc/klamm/server.properties
/usr/bin/klamm
/usr/lib/klamm
/usr/lib/systemd/system/klamm.service
/usr/share/bash-completion/completions/klamm
/usr/share/fish/vendor_completions.d/klamm.fish
/usr/share/zsh/site-functions/_klamm
%license /usr/share/doc/klamm
