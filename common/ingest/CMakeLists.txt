# Makes batches of the readings of inputs and of the HTTP API.
dunlin_library(ingest
  SOURCES known_lines.cc repeated_hour.cc series_cache.cc series_keys.cc streams.cc
  DEPS dunlin::formats dunlin::log
  PRIVATE_DEPS dunlin::codec)
