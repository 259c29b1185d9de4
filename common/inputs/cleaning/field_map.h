#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/formats/parser.h"
#include "common/inputs/cleaning/reading_filter.h"

namespace dunlin::inputs {

// The rules of [[input.map]] and [input.units]. They translate the names and units of a source
// before the cleaning steps, and split a message into one reading for each channel.
// docs/reference/configuration.md describes the keys. Thread-safe.
class FieldMap {
 public:
  // Reads the keys of an [[input]]. Reports invalid ones through input.add_error().
  static FieldMap from(config::Table& input);

  bool empty() const { return rules_.empty(); }
  // Returns each MEMBER that the rules mention as `announced.MEMBER`.
  const std::vector<std::string>& announced_members() const { return announced_; }

  // What the input knows about a message beyond its bytes. Each member may be empty.
  struct Envelope {
    std::string topic;   // without the levels that are tags
    std::string sensor;  // the topic's tag `sensor`
    // Returns the values of announced_members() for a field, or none.
    std::function<std::vector<std::string>(const std::string& field)> announced;
    std::function<void()> on_nothing_left;
    // Is called when a rule matches the topic, and puts all its wildcards into the value's names.
    std::function<void()> on_topic_used;
  };
  // Returns a format that applies `map` to the readings of `format`.
  static DataFormat applied(std::shared_ptr<const FieldMap> map, DataFormat format,
                            Envelope envelope);

 private:
  struct Rule {
    std::vector<std::string> from;
    std::optional<ReadingFilter> where;
    std::string to, channel, unit, label, true_if;
    FieldKind kind = FieldKind::unknown;
    bool drop = false;
  };
  class Mapper;

  void read_rule(config::Table& keys);
  void note_variable(const std::string& name);

  std::vector<Rule> rules_;
  std::map<std::string, std::string> units_;      // by field
  std::vector<std::string> members_, announced_;  // what placeholders and conditions name
};

// Reads the key `kind`.
FieldKind field_kind_key(config::Table& keys);

}  // namespace dunlin::inputs
