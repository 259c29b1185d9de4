dunlin_library(broker COLD
  SOURCES broker_client.cc broker_files.cc
  DEPS dunlin::manage dunlin::daemon dunlin::security)
