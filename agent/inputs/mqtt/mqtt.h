#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "agent/inputs/input.h"

namespace dunlin::agent {

// type = "mqtt": reads sensors that already publish to an MQTT broker, such as Zigbee2MQTT,
// Tasmota or ESPHome. Each input is one more MQTT client in the process. docs/guides/inputs.md
// describes the keys.
Result<std::unique_ptr<Input>> make_mqtt_input(config::Table& table);

// Derives the name of a stream from the topic of a message.
class StreamTemplate {
 public:
  // Returns `invalid_argument` for a placeholder other than {topic} or {n}.
  static Result<StreamTemplate> from(std::string_view text);
  // Returns `malformed` when the topic has too few levels.
  Result<std::string> name(std::string_view topic) const;

 private:
  static constexpr int kLiteral = -2, kTopic = -1;
  struct Part {
    // Says which level of the MQTT topic (a part between slashes) goes into the stream's name. The
    // special value kTopic means the whole topic, and kLiteral means the fixed text in `literal`.
    int level;
    std::string literal;
  };
  std::vector<Part> parts_;
};

}  // namespace dunlin::agent
