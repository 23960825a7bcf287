# Builds the packages of a tag, starts each binary, attaches them to a draft of its release, and publishes the image and the chart.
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
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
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

  registry:
    needs: publish
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
          path: packages
      - name: Log in at the registry, whose names have no capital letters
        run: |
          echo "$TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          echo "$TOKEN" | helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          echo "OWNER=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}" >>"$GITHUB_ENV"
          echo "VERSION=${GITHUB_REF_NAME#v}" >>"$GITHUB_ENV"
        env:
          TOKEN: ${{ github.token }}
      - name: Publish the image of each architecture, and one name for both
        run: |
          for arch in amd64 arm64; do
            skopeo copy "oci-archive:packages/yakt_${VERSION}_$arch.oci.tar" "docker://$OWNER/yakt:$VERSION-$arch"
          done
          docker buildx imagetools create --tag "$OWNER/yakt:$VERSION" "$OWNER/yakt:$VERSION-amd64" "$OWNER/yakt:$VERSION-arm64"
      - name: Publish the chart, with that image as its default
        run: |
          sed -i "s|^  repository: yakt\$|  repository: $OWNER/yakt|" packaging/helm/yakt/values.yaml
          helm package packaging/helm/yakt
          helm push "yakt-$VERSION.tgz" "oci://$OWNER/charts"
