# Every host gets all packages of the shop, because Holdfast may start any workload on it. The rest comes from the cluster.

- name: Look for the shop's packages
  ansible.builtin.command:
    argv: "{{ ['dpkg-query', '--show', '--showformat', '${db:Status-Status}\n'] + packages }}"
  vars: &packages
    packages: [nginx-light, postgresql, python3, restic]
  register: shop_packages
  check_mode: false
  changed_when: false
  failed_when: false

- name: Install them
  ansible.builtin.shell:
    cmd: apt-get update && apt-get install --yes {{ packages | join(' ') }}
    removes: /usr/bin/apt-get
  environment: { DEBIAN_FRONTEND: noninteractive }
  vars: *packages
  register: installation
  when: shop_packages.rc != 0 or shop_packages.stdout_lines | unique != ['installed']

- name: Stop Debian's own servers
  ansible.builtin.systemd_service:
    name: "{{ item }}"
    enabled: false
    state: stopped
  loop: [nginx, postgresql]
  when: not (ansible_check_mode and installation is changed)
