dunlin_library(expression
  SOURCES hours.cc
  DEPS dunlin::base)
