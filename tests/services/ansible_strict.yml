# An empty test and a sound one, strict and not. ansible.rs runs it.
- hosts: etcd1
  become: true
  gather_facts: false
  tasks:
    - name: Inject the faults
      playdead: "{{ {'kind': 'dead-host', 'strict': true} | combine(item) }}"
      loop:
        - { name: sound, peers: "127.0.0.9:1" }
        - { name: sound-lenient, peers: "127.0.0.9:2", strict: false }
        - { name: empty, peers: "127.0.0.9:3" }
        - { name: empty-lenient, peers: "127.0.0.9:4", strict: false }
        - { name: empty-variable, peers: "127.0.0.9:5" }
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
        - { args: { name: brief, strict: true }, rc: 3, heals: true, error: expired }
        - { args: { name: missing, strict: true }, rc: 3, heals: false, error: no fault named missing }
        - { args: { kind: lossy, strict: true }, rc: 3, heals: false, error: no lossy fault }
        - { args: { name: typo }, variable: "2", rc: 2, heals: true, error: invalid PLAYDEAD_STRICT }
        - { args: { name: typo }, rc: 0, heals: false }
        - { args: { name: sound, strict: true }, rc: 0, heals: true }
        - { args: { name: sound-lenient }, rc: 0, heals: true }
        - { args: { name: empty, strict: true }, rc: 3, heals: true, error: matched no packets }
        - { args: { name: empty-lenient }, variable: "0", rc: 0, heals: true }
        - { args: { strict: false }, variable: "1", rc: 3, heals: true, error: matched no packets }
        - { args: { strict: true }, rc: 3, heals: false, error: no active fault }
        - { args: {}, rc: 0, heals: false }
