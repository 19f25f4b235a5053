# Ironic's shutdown.yaml has so short an async timeout that Ansible may kill it before `poweroff`.
- hosts: ironic
  gather_facts: false
  tasks:
    - name: Power off
      become: true
      ansible.builtin.shell: sleep 3; poweroff
      async: 300
      poll: 0
