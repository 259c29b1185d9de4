# Tests with real brokers and real processes. Each scenario has its own file.
dunlin_tests(integration_tests
  LABELS integration
  DEPS dunlin::agent dunlin::api dunlin::commands dunlin::image dunlin::shared_tables dunlin_bench_pipe dunlin_test_fleet dunlin_modbus nlohmann_json::nlohmann_json)
dunlin_program(test-appender SOURCES appender.cc DEPS dunlin::runtime)
if(TARGET integration_tests)
  add_dependencies(integration_tests dunlin dunlin-agent dunlin-gateway test-appender
    example-inventory example-leaderboard example-notes example-sensor)
endif()
