dunlin_tests(micro_tests CHECK short DEPS dunlin_micro_client dunlin::replication dunlin::security)
if(TARGET micro_tests)
  target_sources(micro_tests PRIVATE ${PROJECT_SOURCE_DIR}/tests/support/micro/fast_signature.cc)
  target_link_options(micro_tests PRIVATE -Wl,--wrap=psa_hash_setup)  # for hash_failure_test.cc
endif()

# device.py loads this library. It needs the shared build of Mbed TLS.
add_library(test-micro MODULE EXCLUDE_FROM_ALL $<TARGET_OBJECTS:dunlin_micro>)
target_link_libraries(test-micro PRIVATE mbedcrypto)
set_target_properties(test-micro PROPERTIES PREFIX "" LINKER_LANGUAGE CXX
  LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
