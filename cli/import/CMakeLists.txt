dunlin_library(import COLD
  SOURCES import_readings.cc time_column.cc
  DEPS dunlin::inputs)
