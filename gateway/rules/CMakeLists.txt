dunlin_library(rules COLD
  SOURCES alerts.cc channel.cc curl_channels.cc judge.cc mqtt_channel.cc notifier.cc survey.cc
  DEPS dunlin::gateway_manage
  PRIVATE_DEPS CURL::libcurl nlohmann_json::nlohmann_json)
