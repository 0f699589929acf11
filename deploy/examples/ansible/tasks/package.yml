# Installs or upgrades the package. An upgrade restarts the agent, and waits until it is back.

- name: Use the tasks for the package's format
  ansible.builtin.include_tasks: "package-{{ 'rpm' if holdfast_package.endswith('.rpm') else 'deb' }}.yml"
