# Unlike the other features, this one touches every reading, so it is compiled for speed.
dunlin_library(gateway_history
  SOURCES
    append.cc
    compactor.cc
    copier.cc
    copy_messages.cc
    copy_source.cc
    definitions.cc
    expire.cc
    job.cc
    peer_link.cc
    ranges.cc
    rollups.cc
    scrubber.cc
    settle.cc
    series_room.cc
    transfer.cc
    truncate.cc
    feature.cc
  DEPS dunlin::gateway_retention)
