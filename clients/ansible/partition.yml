# Partitions inventory hosts at a scheduled time, like `playdead partition`. See README.md.
- name: Partition
  hosts: "{{ sides | default('all') | replace(' ', ',') }}"
  become: true
  any_errors_fatal: true
  gather_subset: ["!all", "!min", network]
  vars:
    lease: 30s
    lead: 10
    fault: partition
    # Maps each host or group name to its hosts.
    named: "{{ dict(groups.all | zip(groups.all | map('split'))) | combine(groups) }}"
    parts: "{{ sides.split() | map('split', ',') | map('map', 'extract', named) | map('flatten') }}"
    heard: "{{ parts | select('contains', inventory_hostname) | flatten }}"
    unheard: "{{ parts | flatten | difference(heard) }}"
    failed: "{{ ansible_play_hosts | map('extract', hostvars, 'cut') | selectattr('msg', 'defined') }}"

  tasks:
    - name: Validate the sides variable
      assert:
        that:
          - sides is defined
          - sides | replace(',', ' ') | split | difference(named) == []
          - parts | length > 1
          - parts | flatten | difference(ansible_play_hosts) == []
        fail_msg: >-
          sides={{ sides | default('') | quote }}: list at least two sides, each made of inventory hosts or groups,
          e.g. -e "sides='etcd1 etcd2,etcd3'", and do not use --limit
        quiet: true
      run_once: true

    - name: Check that there is one fork per host
      assert:
        that: ansible_forks >= ansible_play_hosts | length
        fail_msg: "add --forks {{ ansible_play_hosts | length }}: the hosts must wait for the start time in parallel"
        quiet: true
      run_once: true

    - name: Find the addresses of each host
      set_fact:
        addresses: "{{ (ansible_facts.all_ipv4_addresses + ansible_facts.all_ipv6_addresses) | reject('match', 'fe80:') }}"

    - name: Choose the start time
      set_fact:
        instant: "{{ '%Y-%m-%dT%H:%M:%SZ' | strftime(now().timestamp() + lead | int, utc=true) }}"
      run_once: true

    - name: Validate the fault on all hosts (dry run)
      playdead: &fault
        kind: dead-host
        # Each host drops inbound packets, so senders time out without a local error.
        direction: from
        peers: "{{ unheard | map('extract', hostvars, 'addresses') | flatten | difference(addresses) }}"
        name: "{{ fault }}"
        for: "{{ lease }}"
        at: "{{ instant }}"
        # The fault expires even if it blocks Ansible's connection.
        allow_lockout: true
        # The hits may be on the other sides, which the heal of one host cannot see.
        require_hits: false
      check_mode: true
      when: unheard | length > 0

    - name: Inject the fault at the start time
      playdead: *fault
      register: cut
      when: unheard | length > 0
      ignore_errors: true
      ignore_unreachable: true

    - name: Roll back if a host has failed
      playdead:
        state: healed
        name: "{{ fault }}"
        require_hits: false
      when: failed | length > 0 and cut.fault is defined
      ignore_errors: true
      ignore_unreachable: true

    - name: Report the result
      assert:
        that: failed == []
        fail_msg: "injection failed on a host, so the partition was healed on the others"
        success_msg: "partition {{ sides }}: active from {{ instant }} for {{ lease }} (name: {{ fault }})"
      run_once: true
      when: not ansible_check_mode
