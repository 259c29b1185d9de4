# Tests of a gateway with real engines: PostgreSQL, ClickHouse, Prometheus and etcd.
dunlin_tests(engine_tests
  LABELS engines
  TIMEOUT 900  # twelve restarts of a ClickHouse cluster take five minutes on two slow cores
  DEPS dunlin::gateway_sinks dunlin::shared_tables dunlin_test_engines dunlin_test_etcd dunlin_test_fleet dunlin_httplib)
if(TARGET engine_tests)
  add_dependencies(engine_tests dunlin dunlin-agent dunlin-gateway)
endif()
