# Installs or upgrades the Debian package.

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ holdfast_package }}"
    dest: /var/cache/holdfast.deb
    mode: "0644"
  diff: false
  register: package_file

- name: Compare it with the installed version
  ansible.builtin.shell: |
    installed=$(dpkg-query --show --showformat '${db:Status-Status} ${Version}' holdfast) || exit 1
    [ "$installed" = "installed $(dpkg-deb --field /var/cache/holdfast.deb Version)" ]
  register: package_version
  check_mode: false
  changed_when: false
  failed_when: false

# Not the module `apt`: with --check, it needs the file and python3-apt on the host.
- name: Install the package
  ansible.builtin.command:
    cmd: apt-get install --yes --no-install-recommends /var/cache/holdfast.deb
    removes: /usr/bin/apt-get
  environment: { DEBIAN_FRONTEND: noninteractive }
  when: package_version.rc != 0 or (ansible_check_mode and package_file is changed)
