// Fuzzes the presets that read announcements. The text before the first '~' is an announcement, and
// the rest is a message. Every reading must be storable in a log.
#include "tests/fuzz/reading_sink.h"

namespace dunlin::fuzz {

void take(ByteView input) {
  if (input.empty()) return;
  const bool zigbee = input[0] == '[';
  auto document = config::Document::parse(
      std::string("url = 'mqtt://a'\npreset = ") + (zigbee ? "'zigbee2mqtt'" : "'esphome'"),
      "fuzz.toml", {});
  const auto made = inputs::make_input(document->root());
  const std::string text(as_text(input));
  const std::size_t end = text.find('~');
  const inputs::Input::Sample samples[] = {
      {text.substr(0, end),
       zigbee ? "zigbee2mqtt/bridge/devices" : "homeassistant/sensor/a/b/config"},
      {end == text.npos ? text : text.substr(end + 1),
       zigbee ? "zigbee2mqtt/a" : "a/sensor/b/state"}};
  ReadingSink sink;
  for (const auto& sample : samples) DUNLIN_CHECK((*made)->take_sample(sample, sink).ok());
}

}  // namespace dunlin::fuzz
