dunlin_library(broker COLD
  SOURCES broker.cc
  DEPS dunlin::manage dunlin::daemon dunlin::security)
