name: Set up the runner
description: Selects CI's Rust toolchain and Node.js, and allows the user namespaces that the tests need.
runs:
  using: composite
  steps:
    - name: Select the Rust toolchain
      shell: bash
      run: |
        version=$(<.github/rust-version)
        rustup toolchain install "$version" --no-self-update --profile minimal --component clippy,rustfmt
        echo "RUSTUP_TOOLCHAIN=$version" >>"$GITHUB_ENV"
    - uses: actions/setup-node@v6
      with:
        node-version: 26
    - name: Allow unprivileged user namespaces
      shell: bash
      # --ignore is for self-hosted runners, because only Ubuntu's kernels have this key.
      run: sudo sysctl --ignore --write kernel.apparmor_restrict_unprivileged_userns=0
