#!/usr/bin/env bash
# Builds and tests in a chroot of Debian 13.
#
# check: long root targets= packages=mmdebstrap,util-linux
exec tests/install/debian/run trixie bash -c \
  './check && ./check --all tests/install/installed_files_test.sh tests/install/units tests/system/quickstart_test.sh'
