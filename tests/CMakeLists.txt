find_package(GTest REQUIRED)
find_package(rapidcheck REQUIRED)
include(GoogleTest)
set(CMAKE_UNITY_BUILD_BATCH_SIZE 20)  # bounds the memory of the compiler

# Turns off conversion warnings on 32-bit processors, because tests use 64-bit random numbers as
# sizes. Link this library last, so that its option overrides the others.
add_library(dunlin_test_numbers INTERFACE)
if(CMAKE_SIZEOF_VOID_P EQUAL 4)
  target_compile_options(dunlin_test_numbers INTERFACE -Wno-conversion)
endif()

dunlin_precompile(tests ${CMAKE_CURRENT_SOURCE_DIR}/support/precompiled.h)
if(DUNLIN_PRECOMPILE)
  target_link_libraries(precompiled_tests PRIVATE GTest::gmock)
endif()

file(STRINGS slow.txt slow_tests REGEX "^[^#]")
list(JOIN slow_tests ":" slow_tests)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS slow.txt)

# dunlin_tests(NAME DEPS ...): builds one test program from all *_test.cc below this folder. CTest
# starts a process for each test. PROCESSES sets a fixed number of processes instead, because
# thousands of starts take longer than the tests. The tests of slow.txt get the label `slow` instead.
function(dunlin_tests name)
  cmake_parse_arguments(arg "" "PROCESSES;TIMEOUT" "DEPS;LABELS" TIMEOUT 300 ${ARGN})
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_test.cc)
  if(name STREQUAL "unit_tests")
    list(FILTER sources EXCLUDE REGEX /agent/micro/)
  endif()
  if(DUNLIN_SANITIZE STREQUAL "thread")  # the other folders have no threads
    list(FILTER sources INCLUDE REGEX "/(agent|api|daemon|feature|http|node|service|telemetry|transport)/")
  elseif(CMAKE_CROSSCOMPILING)  # these folders depend on word size, floating point or system calls
    list(FILTER sources INCLUDE REGEX "/unit/common/(base|core/codec|core/log|formats|inputs|query|security|series|storage)/|/(change|envelope)_test")
  endif()
  if(NOT sources)
    return()
  endif()
  dunlin_program(${name} SOURCES ${sources} DEPS ${arg_DEPS} dunlin_test_support GTest::gmock GTest::gtest_main dunlin_test_numbers)
  # Optimising the tests themselves takes half of the build's time and gains nothing.
  target_compile_options(${name} PRIVATE -O0)
  dunlin_use_precompiled(tests ${name})
  target_compile_definitions(${name} PRIVATE DUNLIN_SOURCE_DIR="${PROJECT_SOURCE_DIR}")
  set(discover ${name} DISCOVERY_MODE PRE_TEST DISCOVERY_TIMEOUT 60 NO_PRETTY_VALUES)
  gtest_discover_tests(${discover} TEST_FILTER ${slow_tests} PROPERTIES LABELS slow TIMEOUT 900)
  if(NOT arg_PROCESSES)
    gtest_discover_tests(${discover} TEST_FILTER -${slow_tests} PROPERTIES LABELS ${arg_LABELS} TIMEOUT ${arg_TIMEOUT})
    return()
  endif()
  math(EXPR last "${arg_PROCESSES} - 1")
  foreach(part RANGE ${last})
    add_test(NAME ${name}.${part} COMMAND ${name} --gtest_filter=-${slow_tests})
    set_tests_properties(${name}.${part} PROPERTIES LABELS "${arg_LABELS}" TIMEOUT 1200
      ENVIRONMENT "GTEST_TOTAL_SHARDS=${arg_PROCESSES};GTEST_SHARD_INDEX=${part}")
  endforeach()
endfunction()

add_subdirectory(support)
add_subdirectory(unit)
add_subdirectory(unit/agent/micro)
add_subdirectory(system/queries)
add_subdirectory(simulation)
add_subdirectory(system/integration)
add_subdirectory(interop/engines)
add_subdirectory(install/firmware)
add_subdirectory(bench)
add_subdirectory(system/crowd)
# `./check file` builds this program from the few files of unit tests that it names.
if(DUNLIN_TEST_FILES)
  list(TRANSFORM DUNLIN_TEST_FILES PREPEND ${PROJECT_SOURCE_DIR}/ OUTPUT_VARIABLE sources)
  get_target_property(libraries unit_tests LINK_LIBRARIES)
  get_target_property(definitions unit_tests COMPILE_DEFINITIONS)
  dunlin_program(file_tests SOURCES ${sources} DEPS ${libraries})
  target_compile_definitions(file_tests PRIVATE ${definitions})
  set_target_properties(file_tests PROPERTIES UNITY_BUILD OFF)
  dunlin_use_precompiled(tests file_tests)
endif()
if(DUNLIN_FUZZ)
  add_subdirectory(fuzz)
endif()
