add_subdirectory(agent/micro)
add_subdirectory(common/core)
add_subdirectory(library)

# A program of its own, so that CI can build it with ThreadSanitizer without the gateway.
dunlin_tests(thread_tests
  CHECK "short packages=openssl,tzdata"
  BELOW "common/(api|base|daemon|feature|http|node|tables/service)/"
  DEPS dunlin::api dunlin::daemon dunlin::shared_tables dunlin_httplib nlohmann_json::nlohmann_json rapidcheck rapidcheck_gtest)

dunlin_tests(unit_tests
  CHECK "short packages=fdisk,mtools,openssl,prometheus,tzdata,xz-utils,zstd"
  DEPS dunlin::agent dunlin::api dunlin::export dunlin::gateway_backup dunlin::gateway_console dunlin::gateway_influxql dunlin::gateway_series dunlin::gateway_users dunlin::server dunlin::gateway_sinks dunlin::gateway_enrolment dunlin::gateway_timeline dunlin::grafana dunlin::node_client dunlin::image dunlin::import dunlin::updater dunlin::shared_tables dunlin_httplib dunlin_mbedtls dunlin_modbus nlohmann_json::nlohmann_json dunlin_simulation rapidcheck rapidcheck_gtest)
