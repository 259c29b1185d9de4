# Makes batches of the readings of inputs and of the HTTP API.
dunlin_library(ingest
  SOURCES repeated_hour.cc streams.cc
  DEPS dunlin::formats dunlin::log)
