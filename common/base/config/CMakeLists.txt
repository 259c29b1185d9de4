dunlin_library(config
  SOURCES definition.cc environment.cc nearest.cc outline.cc table.cc tree.cc typed_text.cc
  DEPS dunlin::base
  PRIVATE_DEPS tomlplusplus::tomlplusplus)
