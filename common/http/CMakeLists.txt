dunlin_library(http
  SOURCES
    client_address.cc connection.cc deferred.cc exchange.cc host.cc loopback_user.cc message.cc
    request_reader.cc router.cc sensor_port.cc server.cc tls.cc waiting.cc
  DEPS dunlin::base
  PRIVATE_DEPS dunlin::telemetry OpenSSL::SSL Threads::Threads nlohmann_json::nlohmann_json)
