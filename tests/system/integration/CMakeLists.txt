# Tests with real brokers and real processes. Each scenario has its own file.
dunlin_tests(integration_tests
  CHECK "short packages=e2fsprogs,faketime,fish,groff-base,nats-server,openssl,prometheus,zsh,zstd"
  DEPS dunlin::agent dunlin::api dunlin::commands dunlin::image dunlin::library dunlin::shared_tables dunlin_bench_pipe dunlin_test_fleet dunlin_modbus nlohmann_json::nlohmann_json)
dunlin_program(test-appender SOURCES appender.cc DEPS dunlin::library)
# Nodes preload these libraries. They leave out the project's options, so they need no sanitizer.
add_library(test-gpio-chip MODULE gpio_chip.cc)
add_library(test-kernel MODULE kernel.cc)
add_library(test-skip MODULE skip.cc)
target_link_libraries(test-gpio-chip PRIVATE ${CMAKE_DL_LIBS})
target_link_libraries(test-kernel PRIVATE ${CMAKE_DL_LIBS})
target_link_libraries(test-skip PRIVATE ${CMAKE_DL_LIBS})
set_target_properties(test-gpio-chip test-kernel test-skip PROPERTIES PREFIX ""
  LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
if(TARGET integration_tests)
  add_dependencies(integration_tests dunlin dunlin-agent dunlin-gateway dunlin-updater
    test-appender test-gpio-chip)
endif()
