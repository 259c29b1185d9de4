dunlin_library(update
  SOURCES blobs.cc files.cc handover.cc release.cc transfer.cc
  DEPS dunlin::codec dunlin::fleet dunlin::security)
# A library of its own keeps the code for patches out of agents and gateways.
dunlin_library(patch
  SOURCES patch.cc
  DEPS dunlin::base
  PRIVATE_DEPS zstd::libzstd_shared)
