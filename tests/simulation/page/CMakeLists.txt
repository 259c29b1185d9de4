dunlin_library(page COLD
  SOURCES canvas.cc heat_map.cc page.cc plot.cc words.cc
  DEPS dunlin::base)
