dunlin_library(page
  SOURCES canvas.cc heat_map.cc page.cc plot.cc words.cc
  DEPS dunlin::base)
