dunlin_library(query_types CORE
  SOURCES
    calendar.cc date_call.cc exact_numbers.cc expressions.cc functions.cc names.cc operand.cc
    statement_trees.cc time_arithmetic.cc time_calendar.cc time_calls.cc time_comparisons.cc
    time_rewrite.cc word_rewrite.cc word_use.cc zones.cc
  DEPS dunlin::dialect dunlin::results dunlin::series dunlin::sql)
