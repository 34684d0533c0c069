# Installs Paceline on the machines in the group "paceline" and joins them into one
# secured cluster. README.md shows how to use it.

- name: Install Paceline, one machine at a time
  hosts: paceline
  serial: 1 # a failure stops the run and leaves the remaining machines unchanged
  become: true
  gather_facts: false
  tasks:
    - name: Create the user
      ansible.builtin.user:
        name: paceline
        system: true
        home: /var/lib/paceline
        create_home: false
        shell: /usr/sbin/nologin

    - name: Copy the binary
      ansible.builtin.copy:
        src: "{{ paceline_binary | default(playbook_dir ~ '/../../bin/paceline') }}"
        dest: /usr/local/bin/paceline
        mode: "0755"
      when: paceline_url is not defined

    - name: Download the binary
      ansible.builtin.get_url:
        url: "{{ paceline_url }}"
        checksum: "{{ paceline_checksum }}"
        dest: /usr/local/bin/paceline
        mode: "0755"
      when: paceline_url is defined

    - name: Create the directory for tmpfiles rules
      ansible.builtin.file:
        path: /etc/tmpfiles.d
        state: directory
        mode: "0755"

    - name: Install the rules for the unit's temporary directories
      ansible.builtin.copy:
        src: "{{ playbook_dir }}/../systemd/paceline.tmpfiles"
        dest: /etc/tmpfiles.d/paceline.conf
        mode: "0644"

    # Those rules take effect at the next boot.
    - name: Hide the temporary directories from other users
      ansible.builtin.file:
        path: /var/cache/paceline
        state: directory
        mode: "0700"

    - name: Install the systemd unit with the node settings
      ansible.builtin.copy:
        dest: /etc/systemd/system/paceline.service
        mode: "0644"
        content: |
          {{ lookup('ansible.builtin.file', playbook_dir ~ '/../systemd/paceline.service') }}

          [Service]
          {% for name, value in (defaults | combine(paceline_settings | default({}))).items() %}
          Environment="{{ name }}={{ value }}"
          {% endfor %}
      vars:
        defaults:
          PACELINE_NAME: "{{ inventory_hostname | replace('.', '-') }}"
          PACELINE_ZONE: "{{ paceline_zone | default('') }}"
          PACELINE_ADVERTISE: auto

    # A node writes admin.json when it starts, but not in an upgrade in place; a new machine has
    # none. Unlike a handler, this also finds what an interrupted run has installed.
    - name: Check for files newer than the running node
      ansible.builtin.command:
        cmd: find /usr/local/bin/paceline /etc/systemd/system/paceline.service -newer /var/lib/paceline/admin.json
      register: newer
      changed_when: false
      failed_when: false

    - name: Group hosts into new machines and existing nodes
      ansible.builtin.group_by:
        key: "{{ 'paceline_nodes' if newer.rc == 0 else 'paceline_new' }}"
      changed_when: false

    # It waits for a quorum and for the node's shards, and does nothing if the node runs this binary.
    # A restart follows only if the node is stopped.
    - name: Upgrade the node in place
      ansible.builtin.command:
        cmd: /usr/local/bin/paceline upgrade -o json {{ paceline_upgrade_flags | default('') }}
      register: in_place
      when: newer.stdout_lines == ['/usr/local/bin/paceline']
      changed_when: in_place.rc == 0 and (in_place.stdout | from_json).upgraded
      failed_when: in_place.rc not in [0, 4]

    - name: Restart the node
      when: newer.stdout != "" and in_place.rc | default(4) != 0
      block:
        # There is nothing to wait for if the node does not respond, or if the quorum is
        # already lost. A cluster of one or two voters cannot spare any.
        - name: Wait until the other nodes have a quorum without this one
          ansible.builtin.command:
            cmd: /usr/local/bin/paceline cluster status -o json
          register: cluster
          until: not needed
          retries: 60
          delay: 1
          changed_when: false
          failed_when: needed
          vars:
            quorum: "{{ (cluster.stdout | from_json).quorum }}"
            needed: "{{ cluster.rc == 0 and quorum.canLose == 0 and quorum.voters > 2 }}"

        - name: Restart the service
          ansible.builtin.systemd:
            name: paceline
            state: restarted
            daemon_reload: true

        - name: Wait until the node is ready
          ansible.builtin.uri:
            url: http://127.0.0.1:7700/readyz
          register: ready
          until: ready.status == 200
          retries: "{{ paceline_ready_seconds | default(1800) }}" # it may have many shards to copy
          delay: 1

        # The restart has replaced the node's instances with durable keys. A group that stays
        # unhealthy does not stop the run, because the new settings may be its repair.
        - name: Wait until the groups with durable keys are healthy
          ansible.builtin.command:
            cmd: /usr/local/bin/paceline group list --all -o jsonl
          register: listed
          until: listed.rc == 0 and healthy | zip(desired) | map('min') | list == desired
          retries: 120
          delay: 1
          changed_when: false
          ignore_errors: true
          vars:
            durable: "{{ listed.stdout_lines | map('from_json') | selectattr('service.routeByShard.durable', 'defined') | list }}"
            healthy: "{{ durable | map(attribute='status.healthy') | list }}"
            desired: "{{ durable | map(attribute='desired') | list }}"

- name: Join the machines into one cluster
  hosts: paceline
  become: true
  gather_facts: false
  vars:
    new: "{{ groups.paceline_new | default([]) }}"
    # The first existing node, or else the machine that bootstraps the cluster.
    inviter: "{{ groups.paceline_nodes | default(groups.paceline) | first }}"
    invited: "{{ new | difference([inviter]) }}"
  tasks:
    # Only if every machine was checked and none is a node yet, so that no second cluster is created.
    - name: Bootstrap the cluster on the first machine
      ansible.builtin.systemd:
        name: paceline
        state: started
        daemon_reload: true
      when: inventory_hostname == inviter and new | length == groups.paceline | length

    - name: Invite the new machines
      when: invited | length > 0
      block:
        - name: Wait until the inviting node is ready
          ansible.builtin.uri:
            url: http://127.0.0.1:7700/readyz
          register: ready
          until: ready.status == 200
          retries: "{{ paceline_ready_seconds | default(1800) }}"
          delay: 1
          delegate_to: "{{ inviter }}"
          run_once: true

        - name: Create an invitation
          ansible.builtin.command:
            cmd: /usr/local/bin/paceline node invite --uses {{ invited | length }} --ttl 10m -o json
          register: invitation
          delegate_to: "{{ inviter }}"
          run_once: true
          no_log: true

    - name: Configure the join address
      when: invited | length > 0 and inventory_hostname in invited + [inviter]
      block:
        - name: Create the configuration directory
          ansible.builtin.file:
            path: /etc/paceline
            state: directory
            mode: "0755"

        # The inviting machine gets its own address. If it ever loses its data, it then asks
        # for an invitation, too, and does not bootstrap a second cluster.
        - name: Write the invitation, readable only by root
          ansible.builtin.lineinfile:
            path: /etc/paceline/paceline.env
            regexp: ^PACELINE_JOIN=
            line: PACELINE_JOIN={{ join if inventory_hostname in invited else join | regex_replace('^.*@', '') }}
            create: true
            mode: "0600"
          vars:
            join: "{{ (invitation.stdout | from_json).join }}"
          no_log: true

    - name: Start and enable the service
      ansible.builtin.systemd:
        name: paceline
        state: "{{ 'restarted' if inventory_hostname in invited else 'started' }}"
        enabled: true
        daemon_reload: true

    - name: Finish setting up the new nodes
      when: inventory_hostname in invited
      block:
        - name: Wait until the new nodes are ready
          ansible.builtin.uri:
            url: http://127.0.0.1:7700/readyz
          register: ready
          until: ready.status == 200
          retries: "{{ paceline_ready_seconds | default(1800) }}" # it may have many shards to copy
          delay: 1

        - name: Remove the used invitation
          ansible.builtin.replace:
            path: /etc/paceline/paceline.env
            regexp: ^PACELINE_JOIN=.*@
            replace: PACELINE_JOIN=
          no_log: true
