# Unlike the other features, this one touches every reading, so it is compiled for speed.
dunlin_library(gateway_history
  SOURCES
    append.cc
    compactor.cc
    expire.cc
    job.cc
    ranges.cc
    rollups.cc
    settle.cc
    truncate.cc
    feature.cc
  DEPS dunlin::gateway)
