# Sets up Holdfast and a small shop on hosts with Debian 12. All hosts must have a shared directory on /mnt/backup.
#
#   ansible-playbook -i inventory.yml site.yml --check --diff     # shows what would change
#   ansible-playbook -i inventory.yml site.yml
#   ansible-playbook -i inventory.yml site.yml --tags agents      # without the shop; also for hosts with dnf
#
# Each `command` with `removes` always runs if its `when` holds. The key makes --check report it instead of skipping it.

- name: Holdfast
  hosts: holdfast
  become: true
  gather_facts: false
  tags: agents
  # The others keep their majority while an agent restarts. A host that fails ends the run.
  serial: 1
  any_errors_fatal: true
  tasks:
    - ansible.builtin.import_tasks: tasks/package.yml
    - ansible.builtin.import_tasks: tasks/agent.yml

- name: The programs of the shop
  hosts: holdfast
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - ansible.builtin.import_tasks: tasks/shop.yml

- name: Alerting and workloads
  # Any host would do.
  hosts: holdfast[0]
  become: true
  gather_facts: false
  tasks:
    - ansible.builtin.import_tasks: tasks/cluster.yml
