# The host builds this library only for tests. A firmware compiles the sources itself.
file(GLOB sources CONFIGURE_DEPENDS *.cc)
add_library(dunlin_micro STATIC EXCLUDE_FROM_ALL ${sources})
set_target_properties(dunlin_micro PROPERTIES CXX_STANDARD 17 POSITION_INDEPENDENT_CODE ON)
target_compile_options(dunlin_micro PRIVATE -O2 -fno-exceptions -fno-rtti)
target_link_libraries(dunlin_micro PUBLIC dunlin_options dunlin_mbedcrypto)
# A test may define the functions of this file itself.
set_source_files_properties(signature.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
