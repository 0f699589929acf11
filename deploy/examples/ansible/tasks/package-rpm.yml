# Installs or upgrades the RPM package.

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ holdfast_package }}"
    dest: /var/cache/holdfast.rpm
    mode: "0644"
  diff: false
  register: package_file

- name: Compare it with the installed version
  ansible.builtin.shell: |
    installed=$(rpm --query holdfast) || exit 1
    [ "$installed" = "$(rpm --query --package /var/cache/holdfast.rpm)" ]
  register: package_version
  check_mode: false
  changed_when: false
  failed_when: false

- name: Install the package
  ansible.builtin.command:
    cmd: dnf install --assumeyes --setopt install_weak_deps=false /var/cache/holdfast.rpm
    removes: /usr/bin/rpm
  when: package_version.rc != 0 or (ansible_check_mode and package_file is changed)

# dnf may report success although the agent isn't back. This task then fails, so no further host is upgraded.
- name: Finish an incomplete upgrade
  ansible.builtin.command:
    cmd: /usr/libexec/holdfast/finish-upgrade
    removes: /run/holdfast/upgrade-unfinished
