dunlin_library(feature COLD
  SOURCES context.cc
  DEPS dunlin::base)
