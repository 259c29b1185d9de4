dunlin_library(transport
  SOURCES
    registry.cc topic_filter.cc mqtt/broker_role.cc mqtt/broker_url.cc mqtt/diagnosis.cc
    mqtt/mqtt_session.cc mqtt/mqtt_transport.cc mqtt/proxy.cc mqtt/tcp_sockets.cc
  DEPS dunlin::base
  PRIVATE_DEPS PahoMqttCpp::paho-mqttpp3 OpenSSL::SSL)
# Paho C++ 1.2 shows the id of a packet only with this macro, which adds nothing but accessors.
target_compile_definitions(dunlin_transport PRIVATE UNIT_TESTS)
