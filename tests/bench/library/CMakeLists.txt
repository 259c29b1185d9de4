dunlin_program(dunlin-bench-calls SOURCES calls.cc DEPS dunlin::dunlin)
