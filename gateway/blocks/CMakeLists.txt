# Unlike the other features, this one touches every reading, so it is compiled for speed.
dunlin_library(gateway_blocks
  SOURCES block_writer.cc expire.cc feature.cc merge.cc pack.cc packer.cc purger.cc
  DEPS dunlin::gateway)
