#!/usr/bin/env bash
# Builds the programs of each processor into build/tree, from which the other tests make their images.
#
# check: long root targets= packages=qemu-user-static
set -euo pipefail
source cmake/packages.sh
install_missing "${image_packages[@]}"
packaging/tree amd64
packaging/tree arm64
# Images are made of Debian 13, where only programs of that release run on armhf.
tests/install/debian/run trixie packaging/tree armhf
rm -rf build/tree/armhf
cp -a build/trixie/tree/armhf build/tree
