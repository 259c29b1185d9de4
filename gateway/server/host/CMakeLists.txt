dunlin_library(host
  SOURCES command.cc files.cc local_transport.cc
  DEPS dunlin::client)
