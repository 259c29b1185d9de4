dunlin_program(test-query-api SOURCES api.cc DEPS dunlin::dunlin)
