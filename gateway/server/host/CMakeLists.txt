dunlin_library(host
  SOURCES command.cc files.cc
  DEPS dunlin::client)
