# `./check tests/lint/site_test.sh` builds the site. The menu comes from docs/README.md.
site_name: Dunlin
site_dir: build/site
use_directory_urls: false  # so that the site works from a folder
theme:
  name: readthedocs
  highlightjs: false  # it would come from the internet
hooks:
  - docs/.site/hooks.py
