dunlin_library(consensus COLD
  SOURCES consensus.cc etcd.cc health.cc ledger.cc local_copy.cc proposal.cc
  DEPS dunlin::gateway
  PRIVATE_DEPS dunlin_mbedcrypto nlohmann_json::nlohmann_json)
