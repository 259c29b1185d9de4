#include "gateway/rules/wording.h"

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <set>

#include "common/base/text/text.h"
#include "common/base/text/units.h"
#include "common/core/log/field_metadata.h"
#include "common/core/log/points.h"
#include "common/query/computed.h"
#include "common/query/output/format_table.h"
#include "common/query/query.h"
#include "common/rules/alert_state.h"
#include "common/rules/detector.h"
#include "common/series/snapshot.h"
#include "gateway/formulas/formula_units.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kSensorLabelBytesMax = 120, kUnitSymbolBytesMax = 32;
// Condition::values_text() ends at this size, even inside a number.
constexpr std::size_t kCutValuesBytes = 80;
constexpr std::size_t kDeclaredSubjectsMax = 50'000, kKnownFormulasMax = 1000;

constexpr std::size_t kSummaryBytesMax = 400;
// The tags that say where a sensor is, the best first. console/sensor_list.ts has the same list.
constexpr std::string_view kPlaceTags[] = {"room", "area", "location", "place",
                                           "zone", "site", "building", "floor"};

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

std::string with_minus(const std::string& number) {
  return number.starts_with('-') ? "−" + number.substr(1) : number;
}

std::string with_unit(const std::string& number, const Field& field) {
  const std::string symbol = cut_to(series::symbol_of_unit(field.unit), kUnitSymbolBytesMax);
  return with_minus(number) + (symbol.empty() ? "" : " " + symbol);
}

// Returns a text such as "10 minutes", in the largest unit that is exact.
std::string spelt_length(Duration length) {
  constexpr std::pair<std::int64_t, const char*> kUnits[] = {{86'400'000'000, "day"},
                                                             {3'600'000'000, "hour"},
                                                             {60'000'000, "minute"},
                                                             {1'000'000, "second"}};
  for (const auto& [micros, unit] : kUnits) {
    if (length.count() % micros == 0) return count_of(length.count() / micros, unit);
  }
  return rules::value_text(static_cast<double>(length.count()) / 1e6) + " seconds";
}

// Returns null for a test that has no side.
const char* side_of(rules::Condition::Test test) {
  using Test = rules::Condition::Test;
  return test == Test::less               ? "below"
         : test == Test::greater          ? "above"
         : test == Test::less_or_equal    ? "at or below"
         : test == Test::greater_or_equal ? "at or above"
                                          : nullptr;
}

bool passes(double number, rules::Condition::Test test, double limit) {
  using Test = rules::Condition::Test;
  if (number == limit) return test == Test::less_or_equal || test == Test::greater_or_equal;
  return (number < limit) == (test == Test::less || test == Test::less_or_equal);
}

std::string worded_value(const std::string& value, const Field& field,
                         const rules::Condition& condition) {
  const std::string truth = value == "1" ? "true" : value == "0" ? "false" : value;
  for (const std::string& each : {value, truth}) {
    const auto state = std::ranges::find(field.states, each, &StateName::value);
    if (state != field.states.end()) return state->name;
  }
  if ((field.type == FieldType::boolean || condition.is_detector) && truth != value)
    return value == "1" ? "on" : "off";
  const std::optional<double> number = number_from<double>(value);
  if (field.type == FieldType::text || !number || !std::isfinite(*number)) return value;
  return with_unit(rounded_beside_limits(*number, condition), field);
}

// Returns the subjects of a condition, with the stream of the series in place of "*".
std::vector<std::string> subjects_of(const rules::Condition& condition, const std::string& series) {
  std::vector<std::string> subjects = condition.subjects;
  if (!condition.any_stream) return subjects;
  const Tags tags = rules::tags_of_series(series);
  for (std::string& subject : subjects)
    subject = std::string(tag_value(tags, rules::kStreamTag)) + subject.substr(1);
  return subjects;
}

std::string spelt_length(const std::string& written) {
  const Result<Duration> length = parse_duration(written);
  return length.ok() ? spelt_length(*length) : written;
}

bool has_field_named(const series::Catalog& catalog, const std::string& subject) {
  for (std::size_t dot = 0; (dot = subject.find('.', dot + 1)) != subject.npos;) {
    const auto stream = catalog.streams().find(subject.substr(0, dot));
    if (stream != catalog.streams().end() &&
        std::ranges::count(stream->second.columns, subject.substr(dot + 1),
                           &series::Catalog::Column::name) > 0)
      return true;
  }
  return false;
}

bool has_same_selector(const formulas::Formula::Operand& a, const formulas::Formula::Operand& b) {
  return std::ranges::is_permutation(a.selector, b.selector, [](const auto& x, const auto& y) {
    return std::tie(x.key, x.value, x.equal) == std::tie(y.key, y.value, y.equal);
  });
}

// Returns whether a sign holds, and how a sentence says it. `order` compares left with right.
std::pair<bool, const char*> meaning_of_sign(const std::string& sign, std::partial_ordering order) {
  if (sign == "<") return {order < 0, "below"};
  if (sign == ">") return {order > 0, "above"};
  if (sign == "<=") return {order <= 0, "at or below"};
  if (sign == ">=") return {order >= 0, "at or above"};
  return sign == "!=" ? std::pair(order != 0, "different from") : std::pair(order == 0, "equal to");
}

// Rounds a number, but keeps it on its side of `limit`.
std::string rounded_beside(double number, std::optional<double> limit) {
  rules::Condition condition;
  if (limit) condition.comparisons.push_back({.value = *limit});
  return rounded_beside_limits(number, condition);
}

// Returns the field of a computed value with the unit of its formula, if NAME.value is one.
std::optional<Field> computed_field(series::Snapshot& context, const std::string& subject) {
  const std::string name = subject.substr(0, subject.rfind('.'));
  if (!context.computed->formulas().contains(name)) return std::nullopt;
  const auto* const value = query::ComputedValues::find(context, name).value_or(nullptr);
  if (value == nullptr) return std::nullopt;
  return Field{query::kComputedField, FieldType::float64,
               value->traits(context).value_or(query::ComputedValue::Traits()).unit};
}

}  // namespace

std::string cut_to(std::string text, std::size_t size) {
  if (text.size() <= size) return text;
  while (size > 0 && (text[size] & 0xc0) == 0x80) --size;
  return text.substr(0, size) + "...";
}

Result<void> Wording::read_metadata() {
  DUNLIN_ASSIGN(metadata_, series::Metadata::beside(log_path_));
  has_retired_ = std::ranges::any_of(metadata_.rows(), [](const auto& each) {
    return each.second.states && series::Metadata::is_retired(*each.second.states);
  });
  return {};
}

Result<void> Wording::read_fields(const std::vector<Series>& all) {
  if (all.empty()) return {};
  std::set<NodeSubject> wanted, of_detectors;
  std::map<std::string, Formula> formulas;
  const auto want = [&](const Series& series, const series::Catalog& catalog) {
    for (const std::string& subject : subjects_of(series.condition, series.key)) {
      wanted.emplace(series.node, subject);
      if (series.condition.is_detector) of_detectors.emplace(series.node, subject);
    }
    if (!series.condition.query) return;
    const auto [entry, is_new] = formulas.try_emplace(series.condition.query->title);
    Formula& formula = entry->second;
    if (is_new) {
      // The catalog lacks views, so the name of their field ends at the first sign.
      const auto parsed = Formula::parse(
          entry->first,
          [&](const std::string& name) {
            return has_field_named(catalog, name) ||
                   name.find_first_of("-/", name.find('.')) == name.npos;
          },
          catalog.corrections());
      if (parsed.ok()) formula = {*parsed};
      for (const Formula::Operand& each : formula.operands)
        formula.is_computed.push_back(!has_field_named(catalog, each.name));
    }
    for (const Formula::Operand& each : formula.operands) wanted.emplace(series.node, each.name);
  };
  std::map<NodeSubject, Declared> found;
  const auto note = [&](const std::string& node, const series::Catalog::Shape& shape) {
    const std::string& stream = shape.stream->name;
    for (auto each = wanted.lower_bound({node, stream});
         each != wanted.end() && each->first == node && each->second.starts_with(stream); ++each) {
      const std::string rest = each->second.substr(stream.size());
      if (rest.empty()) found.try_emplace(*each, Declared{stream});
      if (!rest.starts_with('.')) continue;
      auto field = std::ranges::find(shape.fields, rest.substr(1), &Field::name);
      if (field == shape.fields.end() && of_detectors.contains(*each))
        field = std::ranges::find(shape.fields, rest.substr(1),
                                  [](const Field& one) { return rules::detector_field(one.name); });
      if (field == shape.fields.end()) continue;
      Declared& known = found.try_emplace(*each, Declared{stream, *field}).first->second;
      if (!known.field.unit.empty() && !field->unit.empty() &&
          series::symbol_of_unit(known.field.unit) != series::symbol_of_unit(field->unit))
        known.several_units = true;
      merge_metadata(known.field, *field);
      if (known.several_units) known.field.unit.clear();
      if (known.field.type != field->type) known.field.type = FieldType::float64;
    }
  };
  const auto scan = [&](series::Snapshot& snapshot) -> Result<void> {
    for (const Series& series : all) want(series, *snapshot.catalog);
    std::set<std::string> nodes;
    for (const NodeSubject& each : wanted) {
      nodes.insert(each.first);
      if (auto computed = computed_field(snapshot, each.second))
        found[each] = {each.second.substr(0, each.second.rfind('.')), *std::move(computed)};
    }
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
  if (formulas_.size() < kKnownFormulasMax) formulas.merge(formulas_);
  formulas_ = std::move(formulas);
  DUNLIN_ASSIGN(names_, query::read_declared_names(reader));
  return {};
}

Wording::Declared Wording::declared(const Series& series, const std::string& subject) const {
  const auto found = declared_.find({series.node, subject});
  if (found != declared_.end()) return found->second;
  // A device may report an alert before its readings arrive.
  const std::size_t dot = subject.rfind('.');
  return {subject.substr(0, dot), {subject.substr(dot + 1), FieldType::float64, ""}};
}

std::vector<std::string> Wording::streams_of(const Series& series) const {
  if (series.condition.query) return series.condition.query->streams;
  std::vector<std::string> streams;
  for (const std::string& subject : subjects_of(series.condition, series.key))
    streams.push_back(declared(series, subject).stream);
  return streams;
}

series::Metadata::Sensor Wording::described(const Series& series, const std::string& device) const {
  const Tags tags = rules::tags_of_series(series.key);
  series::Metadata::Sensor all;
  for (const std::string& stream : streams_of(series)) {
    const auto said = metadata_.sensor(stream, device, tags);
    if (all.label.empty()) all.label = said.label;
    if (all.room.empty()) all.room = said.room;
  }
  Tags own = tags;
  std::erase_if(own, [](const auto& tag) { return tag.first == rules::kStreamTag; });
  for (const std::string& stream : streams_of(series)) {
    const auto named = names_.find({stream, "", series.device, own});
    if (all.label.empty() && named != names_.end()) all.label = named->second;
  }
  return all;
}

bool Wording::is_retired(const Series& series) const {
  const Tags tags = rules::tags_of_series(series.key);
  const std::vector<std::string> streams = streams_of(series);
  return !streams.empty() && std::ranges::all_of(streams, [&](const std::string& stream) {
    return metadata_.sensor(stream, series.device, tags).retired;
  });
}

const Wording::Formula* Wording::formula_of(const Series& series) const {
  if (!series.condition.query) return nullptr;
  const auto found = formulas_.find(series.condition.query->title);
  return found != formulas_.end() && found->second.is_condition ? &found->second : nullptr;
}

std::string Wording::subjects_json(const Series& series) const {
  std::vector<std::string> subjects = subjects_of(series.condition, series.key);
  if (series.condition.is_detector) {
    const Declared spelt = declared(series, subjects[0]);
    subjects = {spelt.stream + "." + spelt.field.name};
  }
  if (const Formula* const formula = formula_of(series)) {
    if (std::ranges::count(formula->is_computed, true) > 0) return "[]";
    const Formula::Operand& first = formula->operands[0];
    for (const Formula::Operand& each : formula->operands) {
      if (!declared_.contains({series.node, each.name}) || !has_same_selector(each, first) ||
          declared(series, each.name).stream != declared(series, first.name).stream)
        return "[]";
      if (std::ranges::count(subjects, each.name) == 0) subjects.push_back(each.name);
    }
  }
  return nlohmann::json(subjects).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

std::string Wording::sensor(const Series& series) const {
  const Tags tags = rules::tags_of_series(series.key);
  const series::Metadata::Sensor said = described(series, series.device);
  std::string_view place_key;
  for (const std::string_view key : kPlaceTags) {
    if (place_key.empty() && !tag_value(tags, key).empty()) place_key = key;
  }
  std::string name = said.label, room = said.room;
  if (room.empty()) room = cut_to(std::string(tag_value(tags, place_key)), kSensorLabelBytesMax);
  if (name.empty()) {
    for (const auto& [key, value] : tags) {
      if (key != rules::kStreamTag && key != kDatabaseTag && key != place_key)
        name += (name.empty() ? "" : ", ") + value;
    }
    // A sensor that has only a room goes by that.
    if (name.empty()) name = std::exchange(room, "");
    const std::string stream(tag_value(tags, rules::kStreamTag));
    name =
        cut_to(stream + (stream.empty() || name.empty() ? "" : ": ") + name, kSensorLabelBytesMax);
  }
  if (name.empty()) return series.device;
  const bool needs_no_device = alone_ || series.device.empty();
  if (room.empty()) return needs_no_device ? name : series.device + " (" + name + ")";
  // Each shop of a chain may have a "Freezer (Kitchen)", unless somebody has named this very one.
  const series::Metadata::Sensor of_all = described(series, "");
  const bool is_unique = needs_no_device || of_all.label != said.label || of_all.room != said.room;
  return name + " (" + room + (is_unique ? "" : ", " + series.device) + ")";
}

Wording::Tense Wording::tense_of(const rules::Alert& alert, const rules::Alert* notified) {
  if (alert.state == rules::State::ok) return Tense::ended;
  const bool repeats = notified != nullptr && notified->state == rules::State::firing &&
                       notified->episode.id == alert.episode.id;
  return repeats || alert.state != rules::State::firing ? Tense::fired : Tense::fires;
}

Field Wording::field_of(const Series& series, const Formula& formula, std::size_t index) const {
  const Formula::Operand& operand = formula.operands[index];
  const Declared source = declared(series, operand.name);
  // The selector says how this sensor differs from that of the alert.
  std::string device = series.device;
  Tags tags = rules::tags_of_series(series.key);
  std::vector<std::string> selected;
  for (const rules::Condition::TagTest& test : operand.selector) {
    selected.push_back((test.equal ? "" : "not ") + test.value);
    if (!test.equal) continue;
    if (test.key == "device") device = test.value;
    std::erase_if(tags, [&](const auto& tag) { return tag.first == test.key; });
    tags.emplace_back(test.key, test.value);
  }
  std::ranges::sort(tags);
  Field field = metadata_.describe(source.stream, device, tags, source.field);
  if (field.label.empty())
    field.label = formula.is_computed[index] && field.name == "value" ? source.stream : field.name;
  const series::Metadata::Sensor said = metadata_.sensor(source.stream, device, tags);
  for (std::size_t i = 0; i < formula.operands.size(); ++i) {
    const Formula::Operand& other = formula.operands[i];
    const bool same_stream = declared(series, other.name).stream == source.stream;
    if (same_stream ? has_same_selector(other, operand)
                    : formula.is_computed[i] || formula.is_computed[index])
      continue;
    // Sensors on several devices may have the same label.
    const bool by_label = !said.label.empty() && (!said.room.empty() || !same_stream ||
                                                  std::ranges::count(selected, device) == 0);
    field.label +=
        " of " + (by_label ? said.label + (said.room.empty() ? "" : " (" + said.room + ")")
                  : selected.empty() ? source.stream
                                     : joined(selected, ", "));
    break;
  }
  return field;
}

std::map<std::string, Wording::Term> Wording::terms_of(const Series& series, const Formula& formula,
                                                       const std::string& values) const {
  std::vector<std::string> of_operands(formula.operands.size());
  for (std::size_t i = 0; i < of_operands.size(); ++i)
    of_operands[i] = field_of(series, formula, i).unit;
  const auto units = formulas::units_of_nodes(formula, of_operands);
  std::map<std::string, Term> terms;
  // The query names a value after its side. A long side is `value`, which has no name, or
  // `value_2`.
  std::string rest = values.empty() ? "" : ", " + values;
  for (std::size_t number = 0; const Formula::Side& side : formula.sides) {
    Term term;
    for (const std::string& name :
         {side.text + " = ", ++number == 1 ? "" : "value_" + std::to_string(number) + " = "}) {
      if (term.value || !rest.starts_with(", " + name)) continue;
      const std::size_t begin = 2 + name.size(),
                        end = std::min(rest.find(", ", begin), rest.size());
      if (end == rest.size() && values.size() == kCutValuesBytes) return {};
      term.value = number_from<double>(rest.substr(begin, end - begin));
      if (term.value) rest.erase(0, end);
    }
    std::size_t copied = 0;
    for (std::size_t i = 0; i < formula.operands.size(); ++i) {
      const Formula::Operand& operand = formula.operands[i];
      const std::size_t at = side.text.find(operand.text, copied);
      if (operand.side != number || at == side.text.npos) continue;
      const Field field = field_of(series, formula, i);
      term.name += side.text.substr(copied, at - copied) + field.label;
      copied = at + operand.text.size();
      if (side.node != operand.node) continue;
      term = {field.label, field, "", term.value};
      if (operand.kind == Formula::Operand::Kind::increase)
        term.within = " within " + spelt_length(operand.length);
      if (operand.kind == Formula::Operand::Kind::sum)
        term.name = "the sum of " + term.name + " within " + spelt_length(operand.length);
      copied = side.text.size();
    }
    term.name += side.text.substr(copied);
    if (units.ok()) term.field.unit = (*units)[side.node];
    if (side.text.starts_with("dew_point(") && side.text.find(')') + 1 == side.text.size())
      term = {"the dew point", {.name = "", .unit = "Cel"}, "", term.value};
    terms.emplace(side.text, std::move(term));
  }
  if (!rest.empty()) terms.clear();
  return terms;
}

std::string Wording::formula_text(const Series& series, const std::string& values, Tense tense,
                                  bool with_limits) const {
  const Formula* const formula = formula_of(series);
  if (formula == nullptr || (tense == Tense::ended && formula->comparisons.size() > 1)) return "";
  const auto terms = terms_of(series, *formula, tense == Tense::ended ? "" : values);
  if (terms.empty()) return "";
  const bool past = tense == Tense::fired, all_hold = !formula->has(Formula::Op::any);
  const auto noun = [](const Term& term) {
    return term.within.empty() ? term.name : "the increase of " + term.name + term.within;
  };
  const auto clause = [&](const Term& term, const std::string& number) {
    const std::string amount = with_unit(number, term.field);
    return term.name + (!term.within.empty() ? " rose by " + amount + term.within
                                             : (past ? " was at " : " is at ") + amount);
  };
  std::vector<std::string> clauses;
  for (auto [left_text, sign, right_text] : formula->comparisons) {
    if (!terms.contains(left_text)) {
      std::swap(left_text, right_text);
      if (sign[0] == '<' || sign[0] == '>') sign[0] = sign[0] == '<' ? '>' : '<';
    }
    if (!terms.contains(left_text)) continue;
    const Term& left = terms.at(left_text);
    if (sign == "unchanged") {
      if (tense == Tense::ended) return left.name + " has changed again";
      if (left.value && all_hold)
        clauses.push_back(left.name + (past ? " had" : " has") + " not changed from " +
                          worded_value(rules::value_text(*left.value), left.field, {}) + " for " +
                          spelt_length(right_text));
      continue;
    }
    const Term right = terms.contains(right_text)
                           ? terms.at(right_text)
                           : Term{"", left.field, "", number_from<double>(right_text)};
    const auto [holds, relation] =
        meaning_of_sign(sign, left.value.value_or(0) <=> right.value.value_or(0));
    std::string limit = right.name.empty() ? with_unit(right_text, right.field) : noun(right);
    if (tense == Tense::ended) return noun(left) + " is no longer " + relation + " " + limit;
    if (!left.value || !(right.value ? holds : all_hold)) continue;
    const std::string shown = rounded_beside(*left.value, right.value);
    if (right.value && !right.name.empty())
      limit +=
          " at " + with_unit(rounded_beside(*right.value, number_from<double>(shown)), right.field);
    const bool tells_limit = with_limits || !right.name.empty();
    clauses.push_back(clause(left, shown) +
                      (tells_limit ? std::string(", ") + relation + " " + limit : ""));
  }
  // The values have only six digits, so they may not show which comparison holds.
  const bool is_unclear = clauses.empty();
  for (const auto& [text, term] : terms) {
    if (is_unclear && term.value) clauses.push_back(clause(term, rules::value_text(*term.value)));
  }
  const bool tells_hold = with_limits && !clauses.empty() && !formula->hold.empty();
  return joined(clauses, ", and ") + (tells_hold ? " for " + spelt_length(formula->hold) : "");
}

std::string Wording::predicate(const Series& series, const std::string& values, Tense tense) const {
  const rules::Condition& condition = series.condition;
  const bool past = tense == Tense::fired;
  const std::string hold = condition.hold > Duration() && tense != Tense::ended
                               ? " for " + spelt_length(condition.hold)
                               : "";
  const std::vector<std::string> subjects = subjects_of(condition, series.key);
  if (condition.query) {
    if (const std::string text = formula_text(series, values, tense, true); !text.empty())
      return ": " + text;
    const std::string& title = condition.query->title;
    if (tense == Tense::ended) return ": \"" + title + "\" no longer holds";
    return ": " + (values.empty() ? title : values + (past ? " when it fired" : ""));
  }
  if (subjects.empty()) return values.empty() ? "" : ": " + values;
  const Declared source = declared(series, subjects[0]);
  const Field field = metadata_.describe(source.stream, series.device,
                                         rules::tags_of_series(series.key), source.field);
  const std::string what = field.label.empty() ? field.name : field.label;
  if (condition.is_missing()) {
    const std::string of = source.stream == subjects[0] ? source.stream : what;
    if (tense == Tense::ended) return " sends " + of + " again";
    return (past ? " had sent no " : " has sent no ") + of +
           (source.stream == subjects[0] ? " readings" : "") + hold;
  }
  if (values.empty())
    return tense == Tense::ended ? " no longer meets the condition"
           : past                ? " met the condition"
                                 : " meets the condition";
  if (subjects.size() > 1) return (past ? " had " : " has ") + reading(series, values) + hold;
  const std::string value = worded_value(values, field, condition),
                    symbol = series::symbol_of_unit(field.unit);
  const std::optional<double> number = number_from<double>(values);
  const bool measures = number && field.states.empty() && field.type != FieldType::boolean &&
                        field.type != FieldType::text && !condition.is_detector;
  // The unit says what a temperature is. A percentage could be many things.
  const bool is_plain =
      measures && (symbol == "°C" || symbol == "°F") && lower(what) == "temperature";
  const std::string text =
      (is_plain ? "" : ": " + what) + (past ? " was " : " is ") + (measures ? "at " : "") + value;
  // Of several limits, such as those of a band, name the first that the value has passed.
  for (const int item : condition.fires) {
    if (item < 0 || !measures || tense == Tense::ended) continue;
    const rules::Condition::Comparison& test =
        condition.comparisons[static_cast<std::size_t>(item)];
    const double* const limit = std::get_if<double>(&test.value);
    const char* const side = side_of(test.test);
    if (side == nullptr || (test.limit && condition.fires.size() > 1)) continue;
    if (test.limit) return text + ", " + side + " its limit" + hold;
    if (limit == nullptr || (!test.selector.empty() && condition.fires.size() > 1) ||
        !passes(*number, test.test, *limit))
      continue;
    return text + ", " + side + " " + with_minus(rules::value_text(*limit)) +
           (symbol.empty() ? "" : " " + symbol) + hold;
  }
  return text + hold;
}

std::string Wording::summary(const Series& series, const std::string& values, Tense tense) const {
  const std::string name = sensor(series), rest = predicate(series, values, tense);
  // The row of a query may have neither a device nor tags.
  const bool is_bare = name.empty() && rest.starts_with(": ");
  return query::printable(cut_to(is_bare ? rest.substr(2) : name + rest, kSummaryBytesMax)) + ".";
}

std::string Wording::reading(const Series& series, const std::string& values) const {
  if (std::string text = formula_text(series, values, Tense::fires, false); !text.empty())
    return text;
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
