dunlin_program(dunlin-gateway
  SOURCES main.cc
  DEPS dunlin::api dunlin::runtime dunlin::shared_tables)
install(TARGETS dunlin-gateway RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT gateway)
add_subdirectory(packaging)
