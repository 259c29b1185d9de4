find_package(GTest REQUIRED)
find_package(rapidcheck REQUIRED)
include(register.cmake)
set(CMAKE_UNITY_BUILD_BATCH_SIZE 20)  # bounds the memory of the compiler

# Turns off conversion warnings on 32-bit processors, because tests use 64-bit random numbers as
# sizes. Link this library last, so that its option overrides the others.
add_library(dunlin_test_numbers INTERFACE)
if(CMAKE_SIZEOF_VOID_P EQUAL 4)
  target_compile_options(dunlin_test_numbers INTERFACE -Wno-conversion)
endif()

dunlin_precompile(tests ${CMAKE_CURRENT_SOURCE_DIR}/support/precompiled.h)
if(DUNLIN_QUICK)
  target_link_libraries(precompiled_tests PRIVATE GTest::gmock)
endif()

# CTest's first run starts the tests in this order, so those that take longest come first.
register_scripts()
foreach(folder support system/integration system/queries system/crowd interop/engines
    install/firmware simulation unit bench)
  add_subdirectory(${folder})
endforeach()
if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  add_subdirectory(fuzz EXCLUDE_FROM_ALL)
endif()
expect_all_tests_registered()
