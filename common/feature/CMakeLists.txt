dunlin_library(feature
  SOURCES appender.cc context.cc
  DEPS dunlin::node
  PRIVATE_DEPS dunlin::ingest)
