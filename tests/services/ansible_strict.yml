# An empty test and a sound one, with each setting. ansible.rs runs it.
- hosts: etcd1
  become: true
  gather_facts: false
  tasks:
    - name: Inject the faults
      playdead: "{{ {'kind': 'dead-host'} | combine(item) }}"
      loop:
        - { name: sound, peers: "127.0.0.9:1" }
        - { name: sound-strict, peers: "127.0.0.9:2", strict: true }
        - { name: empty, peers: "127.0.0.9:3" }
        - { name: empty-optional, peers: "127.0.0.9:4", require_hits: false }
        - { name: empty-cleanup, peers: "127.0.0.9:8" }
        - { name: empty-variable, peers: "127.0.0.9:5", require_hits: false }
        - { name: typo, peers: "127.0.0.9:7" }
        - { name: brief, peers: "127.0.0.9:6", for: 1ms }

    - name: Use the peers of the sound tests
      command: timeout 1 bash -c 'true </dev/tcp/127.0.0.9/{{ item }}'
      register: result
      failed_when: result.rc != 124
      loop: [1, 2]

    - name: Heal the faults
      playdead: "{{ {'state': 'healed'} | combine(item.args) }}"
      environment:
        PLAYDEAD_STRICT: "{{ item.variable | default('') }}"
      register: result
      failed_when: >-
        result.rc | default(0) != item.rc or result.changed != item.heals
        or item.error | default('') not in result.msg | default('')
      loop:
        - { args: { name: brief }, rc: 3, heals: true, error: expired }
        - { args: { name: missing }, rc: 3, heals: false, error: no fault named missing }
        - { args: { kind: lossy }, rc: 0, heals: false }
        - { args: { kind: lossy, strict: true }, rc: 3, heals: false, error: no lossy fault }
        - { args: { name: typo }, variable: "2", rc: 2, heals: true, error: invalid PLAYDEAD_STRICT }
        - { args: { name: typo, require_hits: false }, rc: 0, heals: false }
        - { args: { name: sound }, rc: 0, heals: true }
        - { args: { name: sound-strict, strict: true }, rc: 0, heals: true }
        - { args: { name: empty }, rc: 3, heals: true, error: matched no packets }
        - { args: { name: empty-optional }, variable: "0", rc: 0, heals: true }
        - { args: { name: empty-cleanup, require_hits: false }, rc: 0, heals: true }
        - { args: { require_hits: false }, variable: "1", rc: 3, heals: true, error: matched no packets }
        - { args: { strict: true }, rc: 3, heals: false, error: no active fault }
        - { args: {}, rc: 0, heals: false }
