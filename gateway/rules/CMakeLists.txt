dunlin_library(rules COLD
  SOURCES alerts.cc channel.cc curl_channels.cc mqtt_channel.cc notifier.cc rule_evaluator.cc rule_manager.cc
  DEPS dunlin::gateway_manage
  PRIVATE_DEPS CURL::libcurl nlohmann_json::nlohmann_json)
