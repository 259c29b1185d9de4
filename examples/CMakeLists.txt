dunlin_program(example-logger SOURCES embed/logger.cc DEPS dunlin::dunlin)
add_executable(example-logger-c embed/logger.c)
target_link_libraries(example-logger-c PRIVATE dunlin_options dunlin::dunlin)
