dunlin_library(server COLD
  SOURCES backup.cc server.cc supervisor.cc
  DEPS dunlin::image dunlin::node_client dunlin::retention)
