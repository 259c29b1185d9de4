dunlin_library(expression
  SOURCES hours.cc lexer.cc parser.cc
  DEPS dunlin::base)
