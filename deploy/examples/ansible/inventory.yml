# The first host founds the cluster. Each host's name becomes that of its node.
holdfast:
  hosts:
    shop-1: { ansible_host: 10.0.0.1 }
    shop-2: { ansible_host: 10.0.0.2 }
    shop-3: { ansible_host: 10.0.0.3 }
  vars:
    holdfast_cluster: shop
    # A .deb or .rpm on the machine that runs Ansible. Hosts with another distribution or processor set their own.
    holdfast_package: holdfast_0.5.0_amd64.deb
    # The address at which the other hosts reach this one.
    holdfast_address: "{{ ansible_host }}"
    # Set shop_password, the database's, and backup_password in a vault or with --extra-vars.
