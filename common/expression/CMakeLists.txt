dunlin_library(expression
  SOURCES hours.cc lexer.cc parser.cc spelling.cc
  DEPS dunlin::base)
