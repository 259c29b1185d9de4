dunlin_library(telemetry COLD
  SOURCES log.cc rate_limit.cc
  DEPS dunlin::base)
