dunlin_library(feature
  SOURCES context.cc
  DEPS dunlin::base)
# A library of its own, so that the module of an agent does not link the node.
dunlin_library(appender
  SOURCES appender.cc
  DEPS dunlin::node)
