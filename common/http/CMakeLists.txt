dunlin_library(http
  SOURCES
    connection.cc deferred.cc exchange.cc message.cc request_reader.cc router.cc server.cc
    waiting.cc
  COLD client_address.cc host.cc loopback_user.cc sensor_port.cc tls.cc
  DEPS dunlin::base
  PRIVATE_DEPS dunlin::telemetry OpenSSL::SSL Threads::Threads nlohmann_json::nlohmann_json)
