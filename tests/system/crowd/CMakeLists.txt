dunlin_program(dunlin-swarm
  SOURCES connection.cc swarm.cc
  DEPS dunlin_simulation dunlin::fleet OpenSSL::SSL)
