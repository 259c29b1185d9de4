// Parses MQTT topics, filters, stream templates, broker URLs and field specifications.
#include "common/formats/field_spec.h"
#include "common/inputs/drivers/mqtt/topic_pattern.h"
#include "common/node/topics.h"
#include "common/node/transport/mqtt/broker_url.h"
#include "common/node/transport/topic_filter.h"
#include "tests/fuzz/fuzz.h"

namespace dunlin::fuzz {

// The first line is a filter, a template, a URL or a specification. The rest is a topic.
void take(ByteView input) {
  const std::string_view text = as_text(input);
  const std::size_t end = std::min(text.find('\n'), text.size());
  const std::string_view first = text.substr(0, end);
  const std::string_view topic = text.substr(std::min(end + 1, text.size()));

  if (const auto parsed = node::parse_topic("fleet", topic)) {
    DUNLIN_CHECK(node::topic_name("fleet", parsed->cell, parsed->topic, parsed->node,
                                  parsed->reader) == topic);
  }
  if (is_valid_filter(first) && is_valid_topic(topic)) {
    const bool matches = topic_matches(first, topic);
    DUNLIN_CHECK(first != "#" || matches == !topic.starts_with('$'));
    DUNLIN_CHECK(first != topic || matches);
  }
  if (const auto names = inputs::StreamTemplate::from(first); names.ok()) {
    const auto name = names->name(topic);
    DUNLIN_CHECK(!name.ok() || name->size() <= 128);
  }
  if (const auto url = BrokerUrl::parse(first); url.ok()) {
    const auto again =
        BrokerUrl::parse((url->path.empty() ? "mqtt://" : "ws://") + url->address() + url->path);
    DUNLIN_CHECK(again.ok() && again->address() == url->address() && again->path == url->path);
  }
  if (const auto spec = formats::parse_field_spec(first); spec.ok()) {
    formats::NamedValue value;
    value.field = spec->field;
    // Ignore a parse error, because read_value() sets `value` even then.
    (void)formats::read_value(topic, value);
    DUNLIN_CHECK(value.cell.kind != Cell::Kind::text || value.text == topic);
  }
}

}  // namespace dunlin::fuzz
