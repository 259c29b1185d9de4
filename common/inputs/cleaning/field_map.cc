#include "common/inputs/cleaning/field_map.h"

#include <algorithm>

#include "common/base/text/text.h"
#include "common/core/log/field_metadata.h"
#include "common/core/log/limits.h"
#include "common/formats/field_spec.h"
#include "common/formats/number.h"
#include "common/formats/text.h"
#include "common/inputs/cleaning/name_pattern.h"
#include "common/inputs/cleaning/unit_conversion.h"

namespace dunlin::inputs {

namespace {

constexpr std::string_view kAnnouncedPrefix = "announced.";
constexpr char kChannelOwnerTag[] = "sensor";

const NamedValue* value_called(const Reading& reading, std::string_view name) {
  for (const NamedValue& value : reading.values) {
    if (value.field.name == name) return &value;
  }
  return nullptr;
}

// Returns the first present member among "A|B". A name such as ".Id" is in the object of `own`.
const NamedValue* member_for(const Reading& reading, const NamedValue& own,
                             std::string_view names) {
  while (!names.empty()) {
    std::string name(names.substr(0, names.find('|')));
    names.remove_prefix(std::min(names.size(), name.size() + 1));
    if (name == "value") return &own;
    if (name.starts_with('.'))
      name = own.field.name.substr(0, own.field.name.rfind('.') + 1) + name.substr(1);
    const NamedValue* const value = value_called(reading, name);
    if (value != nullptr && value->cell.kind != Cell::Kind::missing) return value;
  }
  return nullptr;
}

}  // namespace

class FieldMap::Mapper final : public Parser {
 public:
  Mapper(std::shared_ptr<const FieldMap> map, std::unique_ptr<Parser> parser, Envelope envelope)
      : map_(std::move(map)), parser_(std::move(parser)), envelope_(std::move(envelope)) {}

  Result<std::span<Reading>> parse(std::string_view line, const Context& context) override {
    const Result<std::span<Reading>> parsed = parser_->parse(line, context);
    dropped_ = parser_->take_dropped();
    if (!parsed.ok()) return parsed.error();
    readings_.clear();
    for (Reading& reading : *parsed) split(reading);
    if (readings_.empty() && envelope_.on_nothing_left) envelope_.on_nothing_left();
    return std::span<Reading>(readings_);
  }
  Result<void> finish() override { return parser_->finish(); }
  std::optional<char> csv_delimiter(std::string_view line, bool continues) const override {
    return parser_->csv_delimiter(line, continues);
  }
  bool goes_on(std::string_view line) override { return parser_->goes_on(line); }

 private:
  // A rule that applies to a value, with its placeholders filled.
  struct Match {
    const Rule* rule = nullptr;
    std::string to, channel, unit, label;
  };

  void split(Reading& source) {
    std::map<std::string, Reading> channels;
    for (const NamedValue& given : source.values) {
      if (given.is_tag() || given.cell.kind == Cell::Kind::missing) continue;
      const Match match = first_match(source, given);
      NamedValue value = given;
      if (match.rule != nullptr) {
        if (match.rule->drop) continue;
        translate(match, value);
      }
      unify_unit(value, match.rule != nullptr && match.unit != match.rule->unit);
      const auto [at, added] = channels.try_emplace(match.channel == "0" ? "" : match.channel);
      if (added) at->second = begin_reading(source, at->first);
      const NamedValue* const twin = value_called(at->second, value.field.name);
      if (twin == nullptr || twin->is_tag()) {
        at->second.values.push_back(std::move(value));
      } else {
        source.complain({Errc::exists, "two values are mapped to " + excerpt(value.field.name) +
                                           ", so " + excerpt(given.field.name) + " is dropped"});
      }
    }
    for (auto& [channel, reading] : channels) readings_.push_back(std::move(reading));
    if (source.complaint)
      (channels.empty() ? dropped_ : readings_.back().complaint) = source.complaint;
  }

  Reading begin_reading(const Reading& source, const std::string& channel) const {
    Reading reading;
    reading.stream = source.stream;
    reading.time_us = source.time_us;
    reading.repeats_after = source.repeats_after;
    std::string sensor = envelope_.sensor;
    for (const NamedValue& value : source.values) {
      if (!value.is_tag()) continue;
      if (value.field.name != kChannelOwnerTag) {
        reading.values.push_back(value);
      } else if (!value.text.empty()) {
        sensor = value.text;
      }
    }
    sensor += (sensor.empty() || channel.empty() ? "" : "/") + channel;
    if (!sensor.empty()) reading.add_tag(kChannelOwnerTag, sensor);
    return reading;
  }

  // Returns the values that placeholders and conditions can see for one field.
  Reading variables_for(const Reading& source, const NamedValue& own) const {
    Reading variables;
    for (const std::string& name : map_->members_) {
      const NamedValue* const value = member_for(source, own, name);
      if (value == nullptr || value->text.size() > kNameBytesMax) continue;
      variables.values.emplace_back(*value).field.name = name;
    }
    if (!envelope_.announced) return variables;
    const std::vector<std::string> values = envelope_.announced(own.field.name);
    for (std::size_t i = 0; i < values.size(); ++i)
      variables.add_text(std::string(kAnnouncedPrefix) + map_->announced_[i], values[i]);
    return variables;
  }

  Match first_match(const Reading& source, const NamedValue& own) const {
    const std::string field = own.field.name.substr(0, 2 * kNameBytesMax);  // bounds the work
    const Reading variables = variables_for(source, own);
    const bool plain = field == "value" && source.values.size() == 1 && !envelope_.topic.empty();
    std::optional<std::vector<std::string>> parts;
    const std::function<std::string(const std::string&)> value_of = [&](const std::string& name) {
      if (const auto number = number_from<std::size_t>(name))
        return parts && *number - 1 < parts->size() ? (*parts)[*number - 1] : std::string();
      const NamedValue* const value = value_called(variables, name);
      return value == nullptr ? std::string() : spelling_of(*value);
    };
    for (const Rule& rule : map_->rules_) {
      for (const std::string& from : rule.from) {
        parts.reset();
        const std::optional<std::string> pattern = fill_placeholders(from, value_of);
        if (pattern && plain) parts = match_wildcards(*pattern, envelope_.topic);
        const bool by_topic = parts.has_value();
        if (pattern && !parts) parts = match_wildcards(*pattern, field);
        if (!parts || (rule.where && !rule.where->matches(variables))) continue;
        const auto to = fill_placeholders(rule.to, value_of),
                   channel = fill_placeholders(rule.channel, value_of),
                   unit = fill_placeholders(rule.unit, value_of);
        if (!to || !channel || !unit) continue;
        if (by_topic && envelope_.on_topic_used && uses_all(rule, parts->size()))
          envelope_.on_topic_used();
        return {&rule, *to, *channel, *unit, fill_placeholders(rule.label, value_of).value_or("")};
      }
    }
    return {};
  }

  // Returns whether a rule names the value, and uses each of so many wildcards for that.
  static bool uses_all(const Rule& rule, std::size_t wildcards) {
    const std::string names = rule.to + rule.channel;
    for (std::size_t n = 1; n <= wildcards; ++n) {
      if (names.find("{" + std::to_string(n) + "}") == names.npos) return false;
    }
    return !names.empty();
  }

  static void translate(const Match& match, NamedValue& value) {
    if (!match.rule->true_if.empty()) {
      const bool truth = equals_literal(value, match.rule->true_if);
      value = {{value.field.name, FieldType::boolean}};
      value.cell.kind = Cell::Kind::boolean;
      value.cell.boolean = truth;
    }
    if (!match.to.empty()) value.field.name = match.to;
    if (check_field_name(match.unit).ok()) value.field.unit = match.unit;
    if (is_label_text(match.label)) value.field.label = match.label;
    value.field.kind = match.rule->kind;
  }

  // Converts the value to the unit of its field, or else moves it to a field for its own unit.
  void unify_unit(NamedValue& value, bool source_chose_unit) const {
    Field& field = value.field;
    const auto wanted = map_->units_.find(field.name);
    if (wanted == map_->units_.end() ? !source_chose_unit : wanted->second == field.unit) return;
    std::optional<double> number;
    if (wanted != map_->units_.end()) number = parse_real(spelling_of(value));
    if (number) number = convert_unit({*number, field.unit}, wanted->second);
    if (!number) {
      field.name += "_" + (field.unit.empty() ? "raw" : unit_in_name(field.unit));
      return;
    }
    field.type = FieldType::float64;
    field.decimals = 0;
    field.unit = wanted->second;
    value.text.clear();
    value.cell = Cell();
    value.cell.kind = Cell::Kind::real;
    value.cell.real = *number;
  }

  const std::shared_ptr<const FieldMap> map_;
  const std::unique_ptr<Parser> parser_;
  const Envelope envelope_;
  std::vector<Reading> readings_;
};

FieldKind field_kind_key(config::Table& keys) {
  const Result<FieldKind> kind =
      field_kind_from(keys.choice("kind", "", {"measurement", "counter", "direction", "state"}));
  return kind.ok() ? *kind : FieldKind::unknown;
}

void FieldMap::note_variable(const std::string& name) {
  const bool announced = name.starts_with(kAnnouncedPrefix);
  std::vector<std::string>& names = announced ? announced_ : members_;
  const std::string member = name.substr(announced ? kAnnouncedPrefix.size() : 0);
  if (std::ranges::count(names, member) == 0) names.push_back(member);
}

void FieldMap::read_rule(config::Table& keys) {
  Rule& rule = rules_.emplace_back();
  std::size_t wildcards = 0;
  const auto checked = [&](const char* key, std::string text) {
    const auto note = [&](const std::string& name) {
      const auto number = number_from<std::size_t>(name);
      if (!number) note_variable(name);
      return !number || *number - 1 < wildcards ? name : std::string();
    };
    if (!fill_placeholders(text, note))
      keys.add_error(key, "braces should hold a name, or the number of a wildcard in `from`");
    return text;
  };
  for (const std::string& from : keys.text_or_texts("from"))
    rule.from.push_back(checked("from", from));
  if (rule.from.empty()) keys.add_error("from", "missing");
  wildcards = SIZE_MAX;
  for (const std::string& from : rule.from) {
    const auto own = std::ranges::count(from, '*') + std::ranges::count(from, '?');
    wildcards = std::min(wildcards, static_cast<std::size_t>(own));
  }
  if (keys.has("where")) {
    Result<ReadingFilter> filter = ReadingFilter::parse(keys.text("where"));
    if (filter.ok()) {
      for (const std::string& name : filter->names()) note_variable(name);
      rule.where = *std::move(filter);
    } else {
      keys.add_error("where", filter.error().context);
    }
  }
  rule.drop = keys.boolean("drop", false);
  if (rule.drop) return;
  rule.to = checked("to", keys.text("to"));
  rule.channel = checked("channel", keys.text("channel"));
  rule.unit = checked("unit", keys.text("unit"));
  rule.label = checked("label", keys.text("label"));
  if (!is_label_text(rule.label)) keys.add_error("label", "should have at most 64 bytes");
  rule.true_if = keys.text("true_if");
  rule.kind = field_kind_key(keys);
}

FieldMap FieldMap::from(config::Table& input) {
  FieldMap map;
  for (config::Table& keys : input.tables("map")) map.read_rule(keys);
  config::Table units = input.table("units");
  for (const auto& [field, unit] : units.text_pairs()) {
    if (!check_field_name(unit).ok()) units.reject(field, "should be a unit, such as \"kWh\"");
    map.units_[field] = unit;
  }
  if (map.empty() && !map.units_.empty())
    input.add_error("units", "has no effect without [[input.map]]");
  if (!map.announced_.empty() && std::ranges::count(input.keys(), "announcements") == 0)
    input.add_error("map", "names `announced`, but the input has no [input.announcements]");
  return map;
}

DataFormat FieldMap::applied(std::shared_ptr<const FieldMap> map, DataFormat format,
                             Envelope envelope) {
  if (map->empty()) return format;
  format.make_parser = [map, envelope, make = format.make_parser] {
    return std::make_unique<Mapper>(map, make(), envelope);
  };
  return format;
}

}  // namespace dunlin::inputs
