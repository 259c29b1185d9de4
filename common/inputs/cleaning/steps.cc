#include "common/inputs/cleaning/steps.h"

#include <fnmatch.h>

#include <algorithm>
#include <cmath>

#include "common/base/config/nearest.h"
#include "common/base/text/utf8.h"
#include "common/core/log/field_metadata.h"
#include "common/core/log/limits.h"
#include "common/formats/field_spec.h"
#include "common/formats/text.h"
#include "common/inputs/cleaning/field_map.h"
#include "common/inputs/sampling/silent_series.h"

namespace dunlin::inputs {

namespace {

constexpr int kExponentMax = 18;
// A deadband can leave a gap of nearly twice `pause_max`, which must not count as silence.
constexpr Duration kDeadbandPauseMax = SilentSeries::kSilentAfter / 2;

// Returns mantissa * 10^exponent as text.
std::string scientific(std::int64_t mantissa, int exponent) {
  return std::to_string(mantissa) + "e" + std::to_string(exponent);
}

double real_from(DecimalNumber number) {
  return parse_real(scientific(number.mantissa, -number.decimals)).value_or(0);
}

// Returns value * scale * 10^exponent + offset, or nothing if 64 bits cannot hold it exactly.
std::optional<DecimalNumber> exact_result(DecimalNumber value, DecimalNumber scale, int exponent,
                                          DecimalNumber offset) {
  while (value.decimals > 0 && value.mantissa % 10 == 0) {
    value.mantissa /= 10;
    value.decimals -= 1;
  }
  std::int64_t result = 0;
  if (__builtin_mul_overflow(value.mantissa, scale.mantissa, &result)) return std::nullopt;
  const auto product =
      parse_decimal(scientific(result, exponent - value.decimals - scale.decimals));
  if (!product) return std::nullopt;
  const std::uint8_t decimals = std::max(product->decimals, offset.decimals);
  const auto left = to_mantissa(*product, decimals), right = to_mantissa(offset, decimals);
  if (!left || !right || __builtin_add_overflow(*left, *right, &result)) return std::nullopt;
  return DecimalNumber{result, decimals};
}

void clear_value(NamedValue& value) {
  value.cell = Cell();
  value.text.clear();
}

void replace_by_real(NamedValue& value, double real) {
  clear_value(value);
  value.field.type = FieldType::float64;
  value.field.decimals = 0;
  value.cell.kind = Cell::Kind::real;
  value.cell.real = real;
}

bool is_number(const NamedValue& value) {
  return value.cell.kind == Cell::Kind::integer || value.cell.kind == Cell::Kind::real;
}

std::optional<DecimalNumber> decimal_key(config::Table& keys, const char* key) {
  if (!keys.has(key)) return std::nullopt;
  const std::vector<std::string> texts = keys.scalars(key);
  const auto number = texts.size() == 1 ? parse_decimal(texts[0]) : std::nullopt;
  if (!number) keys.reject(key, "should be one number of at most 18 digits, such as 0.1");
  return number;
}

double deadband_key(config::Table& keys) {
  return keys.real("deadband", 0, 0, 1e300);
}

// Where renaming has given two values one name, keeps the first that is not missing.
void merge_namesakes(Reading& reading) {
  std::vector<NamedValue> merged;
  for (NamedValue& value : reading.values) {
    const auto twin = std::ranges::find_if(merged, [&](const NamedValue& other) {
      return other.field.name == value.field.name && other.is_tag() == value.is_tag();
    });
    if (twin == merged.end()) {
      merged.push_back(std::move(value));
    } else if (twin->cell.kind == Cell::Kind::missing) {
      *twin = std::move(value);
    } else if (value.cell.kind != Cell::Kind::missing) {
      reading.complain({Errc::exists, "two values are called " + excerpt(value.field.name) +
                                          ", so the second is dropped"});
    }
  }
  reading.values = std::move(merged);
}

}  // namespace

// Applies the steps to one value of a reading.
class Steps::Cleaning {
 public:
  Cleaning(const ValueSteps& steps, NamedValue& value, Reading& reading, InputSink& sink)
      : steps_(steps), value_(value), reading_(reading), sink_(sink) {}

  void run() {
    const auto is_value = [&](const std::string& text) { return equals_literal(value_, text); };
    if (has_value() && std::ranges::any_of(steps_.missing, is_value))
      discard(Discard::Reason::no_value, "is listed in `missing`");
    if (steps_.needs_number && has_value() && !is_number(value_)) make_number();
    if (steps_.calculates() && is_number(value_)) calculate();
    if (steps_.uses_number() && is_number(value_)) check_range();
    if (steps_.type) convert();
    if (!steps_.unit.empty() && !value_.is_tag()) value_.field.unit = steps_.unit;
    if (!steps_.rename.empty()) value_.field.name = steps_.rename;
    if (value_.is_tag()) return;
    if (!steps_.label.empty()) value_.field.label = steps_.label;
    if (steps_.kind != FieldKind::unknown) value_.field.kind = steps_.kind;
    if (!steps_.states.empty()) value_.field.states = steps_.states;
  }

 private:
  bool has_value() const { return value_.cell.kind != Cell::Kind::missing; }
  std::string shown() const {
    const std::string text = spelling_of(value_);
    return value_.field.name + " = " + (is_number(value_) ? text : excerpt(text));
  }
  std::string boolean_as_number() const {
    if (value_.cell.kind != Cell::Kind::boolean) return spelling_of(value_);
    return value_.cell.boolean ? "1" : "0";
  }
  void discard(Discard::Reason reason, const std::string& why) {
    sink_.discarded({reason, reading_.stream + ": " + shown() + " " + why});
    clear_value(value_);
  }
  void refuse(const std::string& why) {
    reading_.complain({Errc::malformed, shown() + " " + why});
    clear_value(value_);
  }

  void make_number() {
    const std::string text = boolean_as_number();
    const std::optional<double> real = parse_real(text);
    if (!real) return refuse("is not a number; list it in `missing` if it means no value");
    // A tag stays text, unless the steps give it a type.
    if (value_.is_tag() && !steps_.type) return refuse("is a tag; give it a `type` to calculate");
    guess_value(text, value_);
    if (!is_number(value_)) replace_by_real(value_, *real);
  }

  // Returns the power of ten from another field of the reading, as the source gave it.
  std::optional<int> exponent() const {
    if (steps_.exponent.empty()) return 0;
    for (const NamedValue& other : reading_.values) {
      if (other.field.name != steps_.exponent) continue;
      const std::optional<double> power = parse_real(spelling_of(other));
      if (power && std::fabs(*power) <= kExponentMax && *power == std::floor(*power))
        return static_cast<int>(*power);
    }
    return std::nullopt;
  }

  void calculate() {
    const std::optional<int> power = exponent();
    if (!power) return refuse("needs an integer from -18 to 18 in " + steps_.exponent);
    const DecimalNumber scale = steps_.scale.value_or(DecimalNumber{1, 0});
    const DecimalNumber offset = steps_.offset.value_or(DecimalNumber{});
    const std::string text = spelling_of(value_);
    const std::optional<DecimalNumber> given = parse_decimal(text);
    const auto exact = given ? exact_result(*given, scale, *power, offset) : std::nullopt;
    if (exact && value_.cell.kind == Cell::Kind::integer) {
      guess_value(scientific(exact->mantissa, -exact->decimals), value_);
      return value_.text.clear();
    }
    const double real =
        exact ? real_from(*exact)
              : parse_real(text).value_or(NAN) * real_from(scale) * std::pow(10.0, *power) +
                    real_from(offset);
    if (!std::isfinite(real)) return refuse("is too large to scale");
    replace_by_real(value_, real);
  }

  void check_range() {
    const double number = parse_real(spelling_of(value_)).value_or(NAN);
    if (steps_.min && number < *steps_.min)
      return discard(Discard::Reason::out_of_range, "is below min = " + shortest_text(*steps_.min));
    if (steps_.max && number > *steps_.max)
      return discard(Discard::Reason::out_of_range, "is above max = " + shortest_text(*steps_.max));
  }

  void convert() {
    const FieldType type = steps_.type->type;
    if (type == FieldType::boolean && is_number(value_)) value_.text.clear();  // 1.0 is true too
    const std::string text = type <= FieldType::decimal ? boolean_as_number() : spelling_of(value_);
    value_.field.type = type;
    value_.field.decimals = steps_.type->decimals;
    if (value_.is_tag()) value_.field = {value_.field.name, FieldType::tag};
    if (const Result<void> read = read_value(text, value_); !read.ok())
      reading_.complain(read.error());
  }

  const ValueSteps& steps_;
  NamedValue& value_;
  Reading& reading_;  // still has all values as the source gave them
  InputSink& sink_;
};

std::optional<Steps::Condition> Steps::condition_key(config::Table& input, const char* key) {
  std::string text = input.text(key);
  if (text.empty()) return std::nullopt;
  Result<ReadingFilter> filter = ReadingFilter::parse(text);
  if (filter.ok()) return Condition{std::move(text), *std::move(filter)};
  input.add_error(key, filter.error().context);
  return std::nullopt;
}

// Reads the keys that both an [[input]] and [input.clean.NAME] have. They replace those in `steps`.
void Steps::read_numbers(config::Table& keys, ValueSteps& steps) {
  constexpr double kLimit = 1e300;
  if (keys.has("missing")) steps.missing = keys.scalars("missing");
  if (const auto offset = decimal_key(keys, "offset")) steps.offset = offset;
  if (const auto scale = decimal_key(keys, "scale")) {
    steps.scale = scale;
    if (scale->mantissa == 0) keys.add_error("scale", "must not be 0");
  }
  if (keys.has("min")) steps.min = keys.real("min", -kLimit, -kLimit, kLimit);
  if (keys.has("max")) steps.max = keys.real("max", kLimit, -kLimit, kLimit);
  if (steps.min && steps.max && *steps.min > *steps.max && (keys.has("min") || keys.has("max")))
    keys.add_error(keys.has("max") ? "max" : "min", "`min` must not be greater than `max`");
}

void Steps::read_description(config::Table& keys, ValueSteps& steps) {
  steps.label = keys.text("label");
  if (keys.has("label") && (steps.label.empty() || !is_label_text(steps.label)))
    keys.add_error("label", "should have 1 to 64 printable bytes");
  steps.kind = field_kind_key(keys);
  for (const auto& [value, name] : keys.table("states").text_pairs())
    steps.states.push_back({value, name});
  if (const Result<void> valid = check_metadata({.states = steps.states}); !valid.ok())
    keys.add_error("states", valid.error().context);
  if (!steps.states.empty() && steps.kind == FieldKind::unknown) steps.kind = FieldKind::state;
  if (!steps.type || steps.type->type != FieldType::tag) return;
  for (const char* const key : {"label", "kind", "states"}) {
    if (keys.has(key) && !keys.is_default(key)) keys.add_error(key, "has no effect on a tag");
  }
}

Steps::ValueSteps Steps::read_field(config::Table& keys, const ValueSteps& common) {
  ValueSteps steps = common;
  read_numbers(keys, steps);
  steps.exponent = keys.text("exponent");
  for (const char* const key : {"scale", "offset", "exponent", "min", "max"})
    steps.needs_number = keys.has(key) || steps.needs_number;
  steps.rename = keys.text("rename");
  if (const Result<void> valid = check_field_name(steps.rename); keys.has("rename") && !valid.ok())
    keys.add_error("rename", valid.error().context);
  steps.unit = keys.text("unit");
  if (steps.unit.size() > kNameBytesMax || !is_utf8(steps.unit))
    keys.add_error("unit", "should have at most 128 bytes of UTF-8");
  if (keys.has("type")) {
    const Result<void> known = parse_field_type(keys.text("type"), steps.type.emplace());
    if (!known.ok()) keys.reject("type", known.error().context);
    if (steps.type->type == FieldType::tag && !steps.unit.empty())
      keys.add_error("unit", "a tag has no unit");
    // The steps for all numbers must neither change an id nor miss a number such as "007".
    if (steps.type->type <= FieldType::decimal) {
      steps.needs_number = true;
    } else if (!steps.needs_number) {
      steps.scale = steps.offset = std::nullopt;
      steps.min = steps.max = std::nullopt;
    }
  }
  read_description(keys, steps);
  steps.drop = keys.boolean("drop", false);
  return steps;
}

// Reads the keys of the [[input]] itself. Call it after those of the fields.
void Steps::read_deadband(config::Table& input) {
  if (input.has("deadband")) deadband_.all = deadband_key(input);
  deadband_.pause_max = input.duration("pause_max", deadband_.pause_max);
  if (input.has("pause_max") && deadband_.empty())
    input.add_error("pause_max", "has no effect without a `deadband`");
  if (deadband_.pause_max < std::chrono::seconds(1) || deadband_.pause_max > kDeadbandPauseMax)
    input.reject("pause_max", "should be from 1s to 30m; after an hour, a series is silent");
}

Steps Steps::from(config::Table& input) {
  Steps steps;
  steps.streams_ = input.text_or_texts("streams");
  for (const std::string& pattern : steps.streams_) {
    if (pattern.empty() || pattern == "!") input.add_error("streams", "has an empty name");
  }
  steps.where_ = condition_key(input, "where");
  steps.drop_where_ = condition_key(input, "drop_where");
  read_numbers(input, steps.common_);
  config::Table clean = input.table("clean");
  for (const std::string& name : clean.keys()) {
    config::Table keys = clean.table(name);
    steps.fields_[name] = read_field(keys, steps.common_);
    steps.fields_[name].from_preset = clean.is_default(name);
    if (steps.fields_[name].exponent == name && !name.empty())
      keys.add_error("exponent", "should name another field");
    if (!keys.has("deadband")) continue;
    // Of two fields that get the same name, the narrower deadband counts.
    const double own = deadband_key(keys);
    const std::string& rename = steps.fields_[name].rename;
    double& known =
        steps.deadband_.fields.try_emplace(rename.empty() ? name : rename, own).first->second;
    known = std::min(known, own);
  }
  steps.read_deadband(input);
  return steps;
}

void check_cleaned_names(config::Table& input, const std::vector<Field>& fields) {
  std::vector<std::string> names;
  for (const Field& field : fields) {
    if (field.name.empty() || field.name == "***") return;  // invalid, or hidden in an outline
    names.push_back(field.name);
  }
  const auto check = [&](config::Table& table, const std::string& key, const std::string& name) {
    if (std::ranges::count(names, name) == 0)
      table.add_error(key, "the input has no such field" + config::did_you_mean(name, names));
  };
  config::Table clean = input.table("clean");
  for (const std::string& name : clean.keys()) {
    check(clean, name, name);
    config::Table keys = clean.table(name);
    if (const std::string other = keys.text("exponent"); !other.empty())
      check(keys, "exponent", other);
  }
}

bool Steps::empty() const {
  return streams_.empty() && !where_ && !drop_where_ && fields_.empty() &&
         common_.missing.empty() && !common_.uses_number() && deadband_.empty();
}

bool Steps::names_stream(const std::string& stream) const {
  return std::ranges::find(streams_, stream) != streams_.end();
}

std::vector<std::string> Steps::names() const {
  std::vector<std::string> all;
  for (const std::optional<Condition>* condition : {&where_, &drop_where_}) {
    if (!*condition) continue;
    for (std::string& name : (*condition)->filter.names()) all.push_back(std::move(name));
  }
  for (const auto& [name, steps] : fields_) {
    if (!steps.from_preset) all.push_back(name);
  }
  std::ranges::sort(all);
  all.erase(std::unique(all.begin(), all.end()), all.end());
  return all;
}

std::string Steps::refusal(const Reading& reading) const {
  bool kept = streams_.empty() || streams_.front().starts_with('!');
  for (const std::string& pattern : streams_) {
    const bool keeps = !pattern.starts_with('!');
    if (::fnmatch(pattern.c_str() + (keeps ? 0 : 1), reading.stream.c_str(), 0) == 0) kept = keeps;
  }
  if (!kept) return "`streams` leaves it out";
  if (where_ && !where_->filter.matches(reading)) return "it does not meet `" + where_->text + "`";
  if (drop_where_ && drop_where_->filter.matches(reading))
    return "it meets `" + drop_where_->text + "`";
  return "";
}

bool Steps::apply(Reading& reading, InputSink& sink) const {
  const auto drop_reading = [&](const std::string& why) {
    sink.discarded({Discard::Reason::filtered, reading.stream + ": the reading, because " + why});
    reading.complaint.reset();
    return false;
  };
  if (const std::string why = refusal(reading); !why.empty()) return drop_reading(why);
  std::vector<NamedValue> cleaned;
  bool renames = false;
  for (std::size_t i = 0; i < reading.values.size(); ++i) {
    const auto own = fields_.find(reading.values[i].field.name);
    const ValueSteps& steps = own == fields_.end() ? common_ : own->second;
    if (steps.drop) continue;
    NamedValue& value = cleaned.emplace_back(reading.values[i]);
    if (own != fields_.end() || !value.is_tag()) Cleaning(steps, value, reading, sink).run();
    renames = renames || !steps.rename.empty();
  }
  reading.values = std::move(cleaned);
  if (renames) merge_namesakes(reading);
  if (std::ranges::all_of(reading.values, &NamedValue::is_tag))
    return drop_reading("no field is left");
  return true;
}

}  // namespace dunlin::inputs
