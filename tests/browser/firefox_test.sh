#!/usr/bin/env bash
# Plays the two users of journeys_test.mjs in Firefox.
#
# check: long packages=firefox-esr,libnss3-tools,openssl,procps,python3
DUNLIN_BROWSER=firefox exec tests/browser/run journeys_test.mjs
