# Founds or joins the cluster, writes the settings, and starts or restarts the agent.

# Also those that --limit leaves out: a first host that was installed again must join, and not found a second cluster.
- name: Find the hosts that belong to the cluster
  ansible.builtin.stat:
    path: /var/lib/holdfast/certificate/node.pem
    get_checksum: false
  delegate_to: "{{ item }}"
  loop: "{{ groups.holdfast }}"
  register: certificates

- name: Look for an earlier token
  ansible.builtin.stat:
    path: /etc/holdfast/token
    get_checksum: false
  register: token_file

- name: Decide how this host gets into the cluster
  ansible.builtin.set_fact:
    members: "{{ found }}"
    founds: "{{ is_first }}"
    joins: "{{ not is_first and inventory_hostname not in found }}"
  vars:
    found: "{{ certificates.results | selectattr('stat.exists') | map(attribute='item') | list }}"
    is_first: "{{ found | length == 0 and inventory_hostname == groups.holdfast[0] }}"

- name: Make the cluster's authority
  ansible.builtin.command:
    argv: [holdfast, ca, init, --cluster, "{{ holdfast_cluster }}"]
    creates: /var/lib/holdfast/certificate/authority.pem
  when: founds

- name: Make a token for this host
  ansible.builtin.command:
    argv: [holdfast, --json, token, create, --role, node, --uses, "1", --for, 10m]
  delegate_to: "{{ members | first | default(groups.holdfast[0]) }}"
  register: token
  no_log: true
  when: joins

- name: Write the token
  ansible.builtin.copy:
    content: "{{ 'none yet' if ansible_check_mode else (token.stdout | from_json).secret }}"
    dest: /etc/holdfast/token
    mode: "0600"
  no_log: true
  diff: false
  when: joins

- name: Write the agent's settings
  ansible.builtin.template:
    src: agent.toml.j2
    dest: /etc/holdfast/agent.toml
    mode: "0600"
    validate: holdfast agent --check --config %s
  register: settings

# Workloads keep running during a restart.
- name: Start the agent, or restart it with new settings
  ansible.builtin.systemd_service:
    name: holdfast
    enabled: true
    state: "{{ 'restarted' if settings is changed or joins else 'started' }}"
  register: agent
  when: not (ansible_check_mode and package_version.rc != 0)

- name: Wait until the cluster is healthy
  ansible.builtin.command: holdfast status --brief
  register: health
  until: health.rc == 0
  retries: 60
  delay: 2
  changed_when: false
  when: agent is changed and not ansible_check_mode
