#!/usr/bin/env bash
# Follows docs/guides/flashing.md with the class qemu-arm64: builds the image with the guide's command, and
# takes the other steps in a browser.
#
# check: long root preset=release after=tests/install/firmware/trees_test.sh
# check:   packages=chromium,libnss3-tools,qemu-system-arm,u-boot-qemu
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
tests/support/require node

# commands FILE HEADING prints the shell blocks of a section.
commands() {
  awk -v heading="$2" '/^#+ / { here = $0 == heading } /^ *```$/ { on = 0 } on; here && /^ *```sh$/ { on = 1 }' "$1"
}

rm -f build/images/dunlin-*-qemu-arm64.img.xz
bash -euc "$(commands docs/guides/flashing.md '# Flash a device' | sed s/raspberrypi-/qemu-/)"
tests/browser/run flash.mjs "$PWD"/build/images/dunlin-*-qemu-arm64.img.xz
