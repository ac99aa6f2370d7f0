name: Install playdead
description: Builds playdead, caches the binary and installs it in /usr/local/bin. Needs an Ubuntu runner with Rust and sudo.
runs:
  using: composite
  steps:
    - id: cache
      shell: bash
      run: '"$GITHUB_ACTION_PATH/scripts/action" locate-cache >>"$GITHUB_OUTPUT"'
    - id: restore
      uses: actions/cache/restore@v6
      with:
        key: ${{ steps.cache.outputs.key }}
        path: ${{ steps.cache.outputs.path }}
    - shell: bash
      run: '"$GITHUB_ACTION_PATH/scripts/action" install'
    # actions/cache would save the build only if the whole job passes.
    - if: steps.restore.outputs.cache-hit != 'true'
      uses: actions/cache/save@v6
      with:
        key: ${{ steps.cache.outputs.key }}
        path: ${{ steps.cache.outputs.path }}
