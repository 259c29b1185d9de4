#include "gateway/rules/wording.h"

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <nlohmann/json.hpp>

#include "common/base/text.h"
#include "common/core/log/field_metadata.h"
#include "common/core/log/points.h"
#include "common/query/query.h"
#include "common/rules/alert_state.h"
#include "common/series/snapshot.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kSensorLabelBytesMax = 120, kUnitSymbolBytesMax = 32;
// Condition::values_text() ends at this size, even inside a number.
constexpr std::size_t kCutValuesBytes = 80;
constexpr std::size_t kDeclaredSubjectsMax = 50'000;

// console/format.ts has the same symbols.
std::string symbol_of_unit(const std::string& unit) {
  static const std::map<std::string, std::string> kSymbols{
      {"Cel", "°C"}, {"%RH", "%"}, {"1", ""}, {"/", ""}, {"By", "B"}, {"m3", "m³"}};
  const auto found = kSymbols.find(unit);
  return found == kSymbols.end() ? cut_to(unit, kUnitSymbolBytesMax) : found->second;
}

// Rounds as the console does. Adds digits until the number stays on its side of each limit.
std::string rounded_beside_limits(double number, const rules::Condition& condition) {
  const int whole = static_cast<int>(std::log10(std::clamp(std::abs(number), 1.0, 1e12))) + 1;
  // The limits in a table are unknown here, so such a rule shows more digits.
  for (int digits = std::max(condition.has_limits() ? 7 : 0, whole + (whole < 3 ? 2 : 1));
       digits < 12; ++digits) {
    char text[32];
    std::snprintf(text, sizeof text, "%.*g", digits, number);
    const double shown = number_from<double>(text).value_or(number);
    const auto agrees = [&](const rules::Condition::Comparison& each) {
      const double* const limit = std::get_if<double>(&each.value);
      return limit == nullptr || (shown <=> *limit) == (number <=> *limit);
    };
    if (std::ranges::all_of(condition.comparisons, agrees)) return rules::value_text(shown);
  }
  return rules::value_text(number);
}

std::string worded_value(const std::string& value, const Field& field,
                         const rules::Condition& condition) {
  const std::string truth = value == "1" ? "true" : value == "0" ? "false" : value;
  for (const std::string& each : {value, truth}) {
    const auto state = std::ranges::find(field.states, each, &StateName::value);
    if (state != field.states.end()) return state->name;
  }
  if (field.type == FieldType::boolean && truth != value) return value == "1" ? "on" : "off";
  const std::optional<double> number = number_from<double>(value);
  if (field.type == FieldType::text || !number || !std::isfinite(*number)) return value;
  const std::string symbol = symbol_of_unit(field.unit);
  return rounded_beside_limits(*number, condition) + (symbol.empty() ? "" : " " + symbol);
}

}  // namespace

std::string cut_to(std::string text, std::size_t size) {
  if (text.size() <= size) return text;
  while (size > 0 && (text[size] & 0xc0) == 0x80) --size;
  return text.substr(0, size) + "...";
}

std::vector<std::string> subjects_of(const rules::Condition& condition, const std::string& series) {
  std::vector<std::string> subjects = condition.subjects;
  if (!condition.any_stream) return subjects;
  const Tags tags = rules::tags_of_series(series);
  for (std::string& subject : subjects)
    subject = std::string(tag_value(tags, rules::kStreamTag)) + subject.substr(1);
  return subjects;
}

std::string subjects_json(const rules::Condition& condition, const std::string& series) {
  return nlohmann::json(subjects_of(condition, series))
      .dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

Result<void> Wording::read_metadata() {
  DUNLIN_ASSIGN(metadata_, series::Metadata::beside(log_path_));
  return {};
}

Result<void> Wording::read_fields(const std::set<NodeSubject>& wanted) {
  if (wanted.empty()) return {};
  std::map<NodeSubject, Declared> found;
  const auto note = [&](const std::string& node, const series::Catalog::Shape& shape) {
    const std::string& stream = shape.stream->name;
    for (auto each = wanted.lower_bound({node, stream});
         each != wanted.end() && each->first == node && each->second.starts_with(stream); ++each) {
      const std::string rest = each->second.substr(stream.size());
      if (rest.empty()) found.try_emplace(*each, Declared{stream});
      if (!rest.starts_with('.')) continue;
      const auto field = std::ranges::find(shape.fields, rest.substr(1), &Field::name);
      if (field == shape.fields.end()) continue;
      Declared& known = found.try_emplace(*each, Declared{stream, *field}).first->second;
      if (!known.field.unit.empty() && !field->unit.empty() &&
          symbol_of_unit(known.field.unit) != symbol_of_unit(field->unit))
        known.several_units = true;
      merge_metadata(known.field, *field);
      if (known.several_units) known.field.unit.clear();
      if (known.field.type != field->type) known.field.type = FieldType::float64;
    }
  };
  const auto scan = [&](series::Snapshot& snapshot) -> Result<void> {
    std::set<std::string> nodes;
    for (const NodeSubject& each : wanted) nodes.insert(each.first);
    for (const std::string& node : nodes) {
      DUNLIN_ASSIGN(const NodeId id, NodeId::from_string(node));
      DUNLIN_ASSIGN(
          storage::Statement select,
          snapshot.db->prepare("SELECT epoch, id FROM streams WHERE node = ? ORDER BY version",
                               ByteView(id.bytes)));
      for (;;) {
        DUNLIN_ASSIGN(const bool has_row, select.step());
        if (!has_row) break;
        const auto cell = [&](int i) { return static_cast<std::uint64_t>(select.integer(i)); };
        if (const auto* shape = snapshot.catalog->definition(id, Epoch{cell(0)}, cell(1)))
          note(node, *shape);
      }
    }
    return {};
  };
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(log_path_));
  DUNLIN_TRY(reader.scan(std::chrono::seconds(10), scan));
  // The last message of a removed rule still needs its fields.
  if (declared_.size() < kDeclaredSubjectsMax) found.merge(declared_);
  declared_ = std::move(found);
  return {};
}

Wording::Declared Wording::declared(const Series& series, const std::string& subject) const {
  const auto found = declared_.find({series.node, subject});
  if (found != declared_.end()) return found->second;
  // A device may report an alert before its readings arrive.
  const std::size_t dot = subject.rfind('.');
  return {subject.substr(0, dot), {subject.substr(dot + 1), FieldType::float64, ""}};
}

std::string Wording::label(const Series& series) const {
  const Tags tags = rules::tags_of_series(series.key);
  for (const std::string& subject : subjects_of(series.condition, series.key)) {
    std::string given =
        metadata_.sensor_label(declared(series, subject).stream, series.device, tags);
    if (!given.empty()) return given;
  }
  std::string values;
  for (const auto& [key, value] : tags) {
    if (key != rules::kStreamTag && key != kDatabaseTag)
      values += (values.empty() ? "" : ", ") + value;
  }
  const std::string stream(tag_value(tags, rules::kStreamTag));
  return cut_to(stream + (stream.empty() || values.empty() ? "" : ": ") + values,
                kSensorLabelBytesMax);
}

std::string Wording::sensor(const Series& series) const {
  const std::string name = label(series);
  return name.empty()                      ? series.device
         : alone_ || series.device.empty() ? name
                                           : series.device + " (" + name + ")";
}

std::string Wording::reading(const Series& series, const std::string& values) const {
  const std::vector<std::string> subjects = subjects_of(series.condition, series.key);
  const auto prefix = [&](std::size_t i) {
    const std::string& subject = series.condition.subjects[i];
    return subjects.size() == 1 ? ", " : ", " + subject.substr(subject.find('.') + 1) + "=";
  };
  const Tags tags = rules::tags_of_series(series.key);
  std::string text, rest = ", " + values;
  for (std::size_t i = 0; i < subjects.size() && !values.empty(); ++i) {
    if (!rest.starts_with(prefix(i))) continue;
    rest.erase(0, prefix(i).size());
    std::size_t end = rest.size();
    for (std::size_t next = i + 1; next < subjects.size(); ++next)
      end = std::min(end, rest.find(prefix(next)));
    if (!text.empty() && end == rest.size() && values.size() >= kCutValuesBytes)
      return text + ", ...";
    const Declared source = declared(series, subjects[i]);
    const Field field = metadata_.describe(source.stream, series.device, tags, source.field);
    text += (text.empty() ? "" : ", ") + (field.label.empty() ? field.name : field.label) + " " +
            worded_value(rest.substr(0, end), field, series.condition);
    rest.erase(0, end);
  }
  return text.empty() ? values : text;
}

}  // namespace dunlin::gateway
