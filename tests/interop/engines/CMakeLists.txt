# Tests of a gateway with real engines: PostgreSQL, ClickHouse, Prometheus and etcd.
dunlin_tests(engine_tests
  CHECK "long preset=release
    packages=clickhouse-client,clickhouse-server,zookeeper,postgresql,etcd-client,etcd-server
    packages=prometheus,prometheus-alertmanager,victoria-metrics,zstd,conda:ntfy"
  DEPS dunlin::gateway_sinks dunlin::shared_tables dunlin_test_engines dunlin_test_etcd dunlin_test_fleet dunlin_httplib)
if(TARGET engine_tests)
  add_dependencies(engine_tests dunlin dunlin-agent dunlin-gateway)
endif()
