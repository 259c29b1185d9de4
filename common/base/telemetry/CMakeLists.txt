dunlin_library(telemetry
  SOURCES log.cc rate_limit.cc
  DEPS dunlin::base)
