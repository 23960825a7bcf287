# Builds the packages of a tag, starts each binary, and attaches them to a draft of its release.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  package:
    needs: test
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04, target: x86_64-unknown-linux-musl }
          - { arch: arm64, runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-musl }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v7
      - run: sudo apt-get update && sudo apt-get install -y musl-tools
      - run: rustup target add ${{ matrix.target }}
      - run: scripts/package --arch ${{ matrix.arch }} --to packages
      - name: Start the binary, and compare its version with the tag
        run: scripts/check-binary packages/yakt_*_${{ matrix.arch }} "$GITHUB_REF_NAME"
      - name: Let controllers find each other by names, with the resolver of musl
        run: sudo env YAKT="$(echo "$PWD"/packages/yakt_*_${{ matrix.arch }})" scripts/suites/names
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.arch }}
          path: packages/

  publish:
    needs: package
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
          path: packages
      - run: gh release create "$GITHUB_REF_NAME" packages/* --draft --verify-tag --repo "$GITHUB_REPOSITORY"
        env:
          GH_TOKEN: ${{ github.token }}
