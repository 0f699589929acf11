# Every host gets all programs of the shop, because Holdfast may start any workload on it.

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

- name: Make the shop's directory
  ansible.builtin.file:
    path: /srv/shop
    state: directory
    mode: "0755"

- name: Write the database's password
  ansible.builtin.copy:
    content: "{{ shop_password }}"
    dest: /etc/shop-password
    owner: postgres
    mode: "0400"
  no_log: true
  diff: false

- name: Copy the application
  ansible.builtin.copy:
    src: ../shop/app.py
    dest: /srv/shop/app.py
    mode: "0644"
  register: app_program

- name: List the hosts that may run the database
  ansible.builtin.copy:
    content: "{{ groups.holdfast | map('extract', hostvars, 'holdfast_address') | join(',') }}"
    dest: /srv/shop/hosts
    owner: postgres
    mode: "0400"
  register: app_hosts

- name: Write the settings of nginx
  ansible.builtin.template:
    src: nginx.conf.j2
    dest: /srv/shop/nginx.conf
    mode: "0644"
    validate: nginx -t -c %s
  register: web_settings

- name: Note the workloads whose files have changed
  ansible.builtin.set_fact:
    outdated: >-
      {{ (['app'] if app_program is changed or app_hosts is changed else [])
         + (['web'] if web_settings is changed else []) }}
