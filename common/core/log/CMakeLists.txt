dunlin_library(log CORE
  SOURCES chain.cc digest_trie.cc interval_set.cc log_state.cc node_id.cc tags.cc
  DEPS dunlin::base)
