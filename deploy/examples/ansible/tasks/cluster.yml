# Applies files/alerts.toml and files/workloads. With --check, the cluster says what they would change.

- name: Look for this host's certificate
  ansible.builtin.stat:
    path: /var/lib/holdfast/certificate/node.pem
    get_checksum: false
  register: certificate

- name: Name the files for a cluster that doesn't exist yet
  ansible.builtin.debug:
    msg: "{{ query('ansible.builtin.fileglob', 'alerts.toml', 'workloads/*.toml') | map('basename') | sort }}"
  changed_when: true
  when: not certificate.stat.exists

- name: Apply the files
  when: certificate.stat.exists
  check_mode: false
  vars:
    dry_run: "{{ '--dry-run' if ansible_check_mode else '' }}"
  block:
    - name: Make a temporary directory
      ansible.builtin.tempfile:
        state: directory
      register: temporary
      changed_when: false

    - name: Copy the files there
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: "{{ temporary.path }}/"
        mode: "0600"
      loop: [alerts.toml, workloads]
      diff: false
      changed_when: false

    - name: Add the files that the workloads install
      ansible.builtin.copy:
        content: "{{ item.value }}"
        dest: "{{ temporary.path }}/workloads/{{ item.key }}"
        mode: "0600"
      vars:
        contents:
          app.py: "{{ lookup('ansible.builtin.file', '../shop/app.py', rstrip=false) }}"
          nginx.conf: "{{ lookup('ansible.builtin.template', 'nginx.conf.j2') }}"
          hosts: "{{ groups.holdfast | map('extract', hostvars, 'holdfast_address') | join(',') }}"
      loop: "{{ contents | dict2items }}"
      loop_control:
        label: "{{ item.key }}"
      diff: false
      changed_when: false

    - name: Store the database's password
      ansible.builtin.command:
        cmd: holdfast --json secret set db --restart
        stdin: "{{ shop_password }}"
        stdin_add_newline: false
      register: secret
      changed_when: secret.rc == 0 and (secret.stdout | from_json).action != 'unchanged'
      no_log: true
      when: not ansible_check_mode

    - name: Store the password of the backups
      ansible.builtin.command:
        cmd: holdfast --json secret set backup-password --if-missing
        stdin: "{{ backup_password }}"
        stdin_add_newline: false
      register: backup_secret
      changed_when: backup_secret.rc == 0 and (backup_secret.stdout | from_json).action != 'unchanged'
      no_log: true
      when: not ansible_check_mode

    - name: Apply the alerting file
      ansible.builtin.command:
        cmd: holdfast --json alert apply alerts.toml {{ dry_run }}
        chdir: "{{ temporary.path }}"
      register: alerting
      changed_when: alerting.rc == 0 and (alerting.stdout | from_json).action != 'unchanged'

    - name: Show what changes in alerting
      ansible.builtin.debug:
        msg: "{{ (alerting.stdout | from_json).changes }}"
      when: ansible_diff_mode and alerting is changed

    # A dry run also fails for a program that no host has yet, though the real run would install it first.
    - name: Compare the workloads with their files
      ansible.builtin.command:
        cmd: holdfast --json workload apply workloads --prune --dry-run
        chdir: "{{ temporary.path }}"
      register: plan
      changed_when: false
      failed_when: plan.rc != 0 and not (ansible_check_mode and 'changes' in plan.stdout | default('{}', true) | from_json)

    - name: Show what changes in the workloads
      ansible.builtin.debug:
        msg: "{{ item.notes + item.diff }}"
      loop: "{{ (plan.stdout | from_json).changes | rejectattr('action', 'eq', 'unchanged') }}"
      loop_control:
        label: "{{ item.action }} {{ item.workload }}"
      changed_when: true

    # --prune deletes every workload of the cluster that has no file here.
    - name: Apply the workloads, and wait until they are healthy
      ansible.builtin.command:
        cmd: holdfast --json workload apply workloads --prune --yes --wait
        chdir: "{{ temporary.path }}"
      register: applied
      changed_when: >-
        applied.rc == 0 and (applied.stdout | from_json).changes | rejectattr('action', 'eq', 'unchanged') | list | length > 0
      when: not ansible_check_mode

  always:
    - name: Remove the temporary directory
      ansible.builtin.file:
        path: "{{ temporary.path }}"
        state: absent
      changed_when: false
      when: temporary.path is defined
