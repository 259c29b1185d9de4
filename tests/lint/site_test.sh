#!/usr/bin/env bash
# Builds the documents into build/site with MkDocs, which checks their links.
#
# check: medium targets= packages=mkdocs,libjs-jquery
mkdocs build --strict
