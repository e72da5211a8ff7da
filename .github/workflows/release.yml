# Publishes the command for a tag from `make release`: the image to GitHub's container registry, and the archives as a
# GitHub release. To start this workflow by hand, choose the tag instead of a branch.
name: Release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: release
jobs:
  publish:
    if: startsWith(github.ref, 'refs/tags/v')
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the version comes from the tags
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26.x"
          check-latest: true # the standard library's security fixes ship in the binaries
          cache: false
      - name: Build the archives
        run: PATH=$PATH:$CONDA/condabin make dist
      - name: Build and try the image
        run: |
          for arch in amd64 arm64; do
            buildah build --platform "linux/$arch" --tag "rheo:$arch" --manifest rheo-all .
          done
          container=$(buildah from --pull-never localhost/rheo:amd64)
          buildah run --isolation chroot "$container" -- /rheo --version | grep -Fx "rheo version $GITHUB_REF_NAME"
          buildah run --isolation chroot "$container" -- /rheo demo
      - name: Publish the image
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          buildah login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          for tag in "$GITHUB_REF_NAME" latest; do
            buildah manifest push --all rheo-all "docker://ghcr.io/${GITHUB_REPOSITORY,,}:$tag"
          done
      - name: Publish the archives
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          files=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "$GITHUB_REF_NAME" --notes-file - \
            dist/*.tar.gz dist/*.zip dist/checksums.txt <<NOTES
          See [what has changed]($files/CHANGELOG.md) and [how to upgrade]($files/UPGRADING.md).

          The archives contain the rheo command, which is also available as the image \`ghcr.io/${GITHUB_REPOSITORY,,}:$GITHUB_REF_NAME\`.
          NOTES
