#include "gateway/sinks/sink_config.h"

#include <fnmatch.h>

#include <algorithm>

#include "common/base/sha256.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/summary_stream.h"
#include "common/node/topics.h"
#include "gateway/sinks/list.h"

namespace dunlin::gateway {

// Each of these functions reads the keys of one type of [[sink]]. They record errors in the
// config::Document of `table`, and connect to nothing. `timeout` limits the wait for one answer.
#define DUNLIN_DECLARE_SINK(name) OutputConfig read_##name(config::Table& table, Duration timeout);
DUNLIN_FOR_EACH_SINK(DUNLIN_DECLARE_SINK)

namespace {

#define DUNLIN_NAME_SINK(name) {#name, read_##name},
const std::map<std::string, OutputConfig (*)(config::Table&, Duration)> kOutputTypes = {
    DUNLIN_FOR_EACH_SINK(DUNLIN_NAME_SINK)};

void read_patterns(config::Table& table, const char* key, Patterns& out) {
  if (!table.has(key)) return;
  out.patterns = table.text_or_texts(key);
  if (!out.patterns.empty() && out.patterns[0].starts_with('!'))
    out.patterns.insert(out.patterns.begin(), "*");
}

Quota::Limits read_limits(config::Table& table) {
  const auto limit = [&](const char* key, std::size_t fallback) {
    return static_cast<std::size_t>(
        table.integer(key, static_cast<std::int64_t>(fallback), 1, 1'000'000));
  };
  const Quota::Limits usual;
  return {limit("tables_per_device", usual.tables), limit("columns_per_device", usual.columns),
          limit("partitions_per_device", usual.partitions)};
}

}  // namespace

bool Patterns::matches(const std::string& name, std::span<const series::DeviceName> names) const {
  bool selected = false;
  for (const std::string& pattern : patterns) {
    const bool excludes = pattern.starts_with('!');
    const auto fits = [&](const std::string& each) {
      return ::fnmatch(pattern.c_str() + excludes, each.c_str(), 0) == 0;
    };
    if (fits(name) || std::ranges::any_of(names, fits, &series::DeviceName::name))
      selected = !excludes;
  }
  return selected;
}

bool SinkFilter::takes_stream(const std::string& name) const {
  // Summaries follow their stream, unless a pattern that begins with '@' decides otherwise.
  if (name.starts_with(kSummaryPrefix)) {
    bool selected = takes_stream(std::string(summarised_stream(name)));
    for (const std::string& pattern : streams.patterns) {
      const bool excludes = pattern.starts_with('!');
      if (pattern[excludes] == '@' && ::fnmatch(pattern.c_str() + excludes, name.c_str(), 0) == 0)
        selected = !excludes;
    }
    return selected;
  }
  return streams.matches(name) &&
         (!is_internal_stream(name) || std::ranges::count(streams.patterns, name) > 0);
}

std::string SinkFilter::hash(const std::string& fleet) const {
  std::string text = fleet + '\n';
  for (const Patterns* const part : {&streams, &devices, &tables}) {
    for (const std::string& pattern : part->patterns) text += pattern + '\0';
    text += '\n';
  }
  return to_hex(sha256(as_bytes(text))).substr(0, 16);
}

std::vector<SinkConfig> read_sinks(config::Table& root) {
  std::vector<std::string> types;
  for (const auto& [type, read] : kOutputTypes) types.push_back(type);
  std::vector<SinkConfig> sinks;
  for (config::Table& table : root.tables("sink")) {
    SinkConfig sink{.name = table.required_text("name"), .type = table.choice("type", "", types)};
    if (!table.has("type")) (void)table.required_text("type");
    if (!sink.name.empty() && (!node::is_topic_level(sink.name) || sink.name[0] == '.'))
      table.add_error("name", "should have 1 to 64 letters, digits, '_', '.' or '-'");
    if (std::ranges::count(sinks, sink.name, &SinkConfig::name) > 0)
      table.add_error("name", "another [[sink]] has this name");
    read_patterns(table, "streams", sink.filter.streams);
    read_patterns(table, "devices", sink.filter.devices);
    read_patterns(table, "tables", sink.filter.tables);
    const Duration timeout = table.duration("timeout", std::chrono::seconds(30));
    if (timeout < std::chrono::seconds(1) || timeout > std::chrono::hours(24))
      table.add_error("timeout", "should be between 1s and 24h");
    if (!sink.type.empty()) sink.output = kOutputTypes.at(sink.type)(table, timeout);
    if (sink.output.takes_tables) sink.limits = read_limits(table);
    if (!sink.type.empty() && !sink.output.takes_tables && table.has("tables"))
      table.add_error("tables", "has no effect, because this type of sink copies no tables");
    // If the type is missing or wrong, mark the usual keys as read. Otherwise each of them would be
    // reported as a further error.
    for (const char* const key : {"url", "username", "password_file", "ca_file", "plain"})
      if (sink.type.empty()) (void)table.has(key);
    sinks.push_back(std::move(sink));
  }
  return sinks;
}

}  // namespace dunlin::gateway
