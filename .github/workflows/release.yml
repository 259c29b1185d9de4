# Builds the packages, archives, disk images and container images of a tag, and drafts its release.
# No forge has run this file yet; see CONTRIBUTING.md.
name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v4
      - name: Compare the tag with the version of the project
        run: grep -F "project(dunlin VERSION ${GITHUB_REF_NAME#v} " CMakeLists.txt

  check:
    needs: version
    uses: ./.github/workflows/ci.yml

  # Builds once for each architecture. Programs for armhf run only on the release that has built them.
  build:
    needs: version
    strategy:
      matrix:
        include:
          - {architecture: amd64, debian: bookworm, boards: x86_64-pc}
          - {architecture: arm64, debian: bookworm, boards: raspberrypi-arm64 raspberrypi5-arm64 generic-arm64}
          - {architecture: armhf, debian: trixie, boards: generic-armhf}
    runs-on: ubuntu-24.04
    container:
      image: debian:${{ matrix.debian }}
      options: --privileged  # for mmdebstrap, which makes the sysroot
    steps:
      # The files bundle libraries of this system, and the container's image may be weeks old.
      - run: apt-get update -q && apt-get upgrade -q -y && apt-get install -q -y --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      - run: ./package ${{ matrix.architecture }} && ./package image ${{ matrix.boards }}
      - name: Collect the files, and pack the tree to keep its modes
        run: |
          mkdir build/files
          find build/packages build/images -type f -name '*dunlin*' -exec mv -t build/files {} +
          tar -cf tree.tar build/tree
      - uses: actions/upload-artifact@v4
        with:
          name: release-${{ matrix.architecture }}
          path: build/files/*
          if-no-files-found: error
      - uses: actions/upload-artifact@v4
        with:
          name: tree-${{ matrix.architecture }}
          path: tree.tar

  containers:
    needs: [check, build]
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: tree-${{ matrix.architecture }}
      - run: tar -xf tree.tar
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - name: Build and push the images of this processor
        run: |
          version=${GITHUB_REF_NAME#v}
          for target in server agent; do
            image=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/dunlin-$target:$version-${{ matrix.architecture }}
            docker build -f docker/Dockerfile --target "$target" --tag "$image" --build-arg BINARIES=prebuilt \
              --build-arg VERSION="$version" --build-arg REVISION="${GITHUB_SHA:0:12}" .
            docker push "$image"
          done

  publish:
    needs: containers
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          pattern: release-*
          path: build/files
          merge-multiple: true
      - name: Join the images of both processors under one name
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for target in server agent; do
            image=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/dunlin-$target:${GITHUB_REF_NAME#v}
            docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          done
      - name: Draft the release, with the first section of the changelog
        run: |
          (cd build/files && sha256sum -- * >../SHA256SUMS)
          awk '/^## / { sections++; next } sections == 1' CHANGELOG.md >build/notes.md
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Dunlin ${GITHUB_REF_NAME#v}" \
            --notes-file build/notes.md build/files/* build/SHA256SUMS
