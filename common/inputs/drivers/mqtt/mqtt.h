#pragma once

#include <memory>

#include "common/inputs/input.h"

namespace dunlin::inputs {

// type = "mqtt": reads sensors that already publish to an MQTT broker, such as Zigbee2MQTT,
// Tasmota or ESPHome. Each input is one more MQTT client in the process.
// docs/reference/configuration.md describes the keys.
Result<std::unique_ptr<Input>> make_mqtt_input(config::Table& table);

}  // namespace dunlin::inputs
