# Builds and tests the .deb, the tarball and the wheel on amd64 and arm64.
# For a version tag, it also drafts a release with these files.
name: release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    shell: bash
jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        include:
          - architecture: amd64
            runner: ubuntu-24.04
          - architecture: arm64
            runner: ubuntu-24.04-arm
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    container:
      # Debian 12 has the oldest supported glibc. scripts/package-test needs privileges to create namespaces.
      image: rust:1-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v7
      - name: Check that the tag matches the package versions
        if: github.ref_type == 'tag'
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" clients/python/pyproject.toml
      - run: scripts/package
      - run: scripts/package-test
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.architecture }}
          path: target/debian/
          if-no-files-found: error

  draft:
    if: github.ref_type == 'tag'
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
      - name: Verify and merge the packages
        run: |
          for directory in packages-*; do
            (cd "$directory" && sha256sum --check SHA256SUMS)
          done
          # The wheel is pure Python, so one copy serves both architectures.
          mv packages-*/*.deb packages-*/*.tar.gz packages-amd64/*.whl .
          sha256sum playdead* >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." playdead* SHA256SUMS
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
