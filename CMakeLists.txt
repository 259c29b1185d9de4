cmake_minimum_required(VERSION 3.25...4.4)
project(dunlin VERSION 0.6.0 LANGUAGES C CXX
        DESCRIPTION "A replicated sensor log for fleets")

option(DUNLIN_TESTS "Build tests and benchmarks" ON)
option(DUNLIN_WERROR "Treat warnings as errors" OFF)
option(DUNLIN_FUZZ "Count edges for the libFuzzer targets; needs clang" OFF)
set(DUNLIN_SANITIZE "" CACHE STRING "Value for -fsanitize=, e.g. address,undefined")

list(APPEND CMAKE_MODULE_PATH ${CMAKE_CURRENT_SOURCE_DIR}/cmake)
include(DunlinTargets)
include(DunlinDependencies)

add_subdirectory(common)
add_subdirectory(library)
add_subdirectory(agent)
add_subdirectory(gateway)
add_subdirectory(cli)
add_subdirectory(firmware-profiles/base)
# Builds all that `cmake --install` needs, and no tests.
add_custom_target(shipped)
add_dependencies(shipped dunlin-agent dunlin-gateway dunlin dunlin-manual dunlin-supervisor dunlin-updater libdunlin)
if(DUNLIN_TESTS)
  enable_testing()
  add_subdirectory(docker/grafana/tool)
  add_subdirectory(examples)
  add_subdirectory(tests)
endif()
