#include "common/formats/senml.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

using Json = nlohmann::ordered_json;
constexpr int kVersionMax = 10;
constexpr double kRelativeBelow = 268'435'456;  // smaller times, in seconds, are relative to now
constexpr std::string_view kNameSeparators = ":/.-_";
constexpr const char* kValueKeys[] = {"v", "vb", "vs", "vd", "s"};

// SenML's base fields (bn, bu, bt, bv, bs). Once a record sets one, it also applies to later
// records.
struct Base {
  std::string name, unit;
  double time = 0, value = 0, sum = 0;
  bool unit_is_of_name = false;  // `unit` was set with `name` or after it
};

// Says how well a unit describes what a sensor measures, the best first. A sensor may send several
// quantities under one name, such as humidity, position and battery level (RFC 8428, 5.1.3).
enum class UnitRank : std::uint8_t {
  base,
  other,
  of_device,  // the position or the battery level
  apart,      // the record alone shows that this is a further quantity
};

// A record with its base fields applied.
struct ResolvedRecord {
  const Json* json = nullptr;
  std::string stream, field, unit;
  UnitRank rank = UnitRank::other;
  double time = 0, base_value = 0, base_sum = 0;
};

// The unit of the records that keep a field's plain name.
struct MainUnit {
  std::string unit;
  UnitRank rank = UnitRank::apart;
  bool has_rival = false;
};

class Pack {
 public:
  Pack(const std::string& stream, std::int64_t now_us, std::vector<Reading>& out)
      : stream_(stream), now_us_(now_us), out_(out), first_(out.size()) {}

  // The record must outlive this object.
  Result<void> read(const Json& record) {
    if (!record.is_object()) return {Errc::malformed, "a SenML record is not an object"};
    for (const auto& [key, member] : record.items()) {
      if (key.ends_with('_'))
        return {Errc::unsupported, "unknown mandatory SenML field " + excerpt(key)};
    }
    if (record.value("bver", kVersionMax) > kVersionMax) {
      return {Errc::unsupported, "the SenML version is later than 10"};
    }
    const std::string former = std::exchange(base_.name, record.value("bn", base_.name));
    base_.unit_is_of_name =
        record.contains("bu") || (base_.unit_is_of_name && former == base_.name);
    base_.unit = record.value("bu", base_.unit);
    base_.time = record.value("bt", base_.time);
    base_.value = record.value("bv", base_.value);
    base_.sum = record.value("bs", base_.sum);
    const std::string name = record.value("n", "");
    const std::string unit = record.value("u", base_.unit);
    const double time = base_.time + record.value("t", 0.0);
    if (std::ranges::none_of(kValueKeys, [&](const char* key) { return record.contains(key); }))
      return {};
    const ResolvedRecord& resolved = records_.emplace_back(
        ResolvedRecord{.json = &record,
                       .stream = stream_of(base_.name.empty() ? name : base_.name),
                       .field = base_.name.empty() || name.empty() ? "value" : name,
                       .unit = unit,
                       .rank = rank_of(name, unit),
                       .time = time,
                       .base_value = base_.value,
                       .base_sum = base_.sum});
    if (unit.empty() || resolved.rank == UnitRank::apart) return {};
    MainUnit& main = main_units_[{resolved.stream, resolved.field}];
    if (resolved.rank < main.rank) main = {unit, resolved.rank};
    if (resolved.rank == main.rank && unit != main.unit) main.has_rival = true;
    return {};
  }

  // Appends the readings of all records.
  void finish() {
    for (const ResolvedRecord& record : records_) {
      const MainUnit& main = main_units_[{record.stream, record.field}];
      const bool is_main = record.unit.empty() || (record.unit == main.unit && !main.has_rival);
      add(record, is_main ? record.field : record.field + "_" + record.unit);
    }
  }

 private:
  UnitRank rank_of(const std::string& name, const std::string& unit) const {
    const bool is_position = unit == "lat" || unit == "lon";
    const bool has_base_unit = base_.unit_is_of_name && !base_.unit.empty();
    if (has_base_unit && unit != base_.unit && name.empty()) return UnitRank::apart;
    if (is_position && (base_.name.empty() || name.empty())) {
      // Only a name such as "car:latitude" is sure to have no other quantity.
      const std::string whole = lower(stream_of(base_.name + name));
      if (!whole.ends_with(unit) && !whole.ends_with("lng") && !whole.ends_with("itude"))
        return UnitRank::apart;
    }
    if (is_position || unit == "%EL" || unit == "EL") return UnitRank::of_device;
    return unit == base_.unit ? UnitRank::base : UnitRank::other;
  }

  void add(const ResolvedRecord& resolved, const std::string& field) {
    const Json& record = *resolved.json;
    Reading& to = reading(resolved.stream, resolved.time);
    const std::size_t before = to.values.size();
    add_number(record, "v", field, resolved.base_value, to);
    if (record.contains("vb")) {
      record["vb"].is_boolean() ? to.add_boolean(field, record["vb"].get<bool>())
                                : leave_out(record["vb"], field, to);
    }
    for (const char* text : {"vs", "vd"}) {
      if (!record.contains(text)) continue;
      record[text].is_string() ? to.add_text(field, record[text].get<std::string>())
                               : leave_out(record[text], field, to);
    }
    if (to.values.size() > before) to.values.back().field.unit = resolved.unit;
    add_number(record, "s", field + "_sum", resolved.base_sum, to);
  }

  static void add_number(const Json& record, const char* key, const std::string& field, double base,
                         Reading& to) {
    if (!record.contains(key)) return;
    record[key].is_number() ? to.add_real(field, base + record[key].get<double>())
                            : leave_out(record[key], field, to);
  }
  // Marks a field as missing because its value is invalid. Records an error unless the value is
  // null.
  static void leave_out(const Json& value, const std::string& field, Reading& to) {
    to.add_missing(field);
    if (!value.is_null())
      to.complain(
          {Errc::malformed, "invalid SenML value of " + excerpt(field) + ": " + value.dump()});
  }

  std::string stream_of(std::string name) const {
    name.erase(name.find_last_not_of(kNameSeparators) + 1);
    return name.empty() ? stream_ : stream_name_from(name);
  }

  Reading& reading(const std::string& stream, double time) {
    std::optional<std::int64_t> time_us;
    // Round to microseconds; a double holds today's time in microseconds exactly.
    const double limited = std::clamp(time, -2e11, 2e11);
    if (limited != 0) time_us = static_cast<std::int64_t>(std::llround(limited * 1e6));
    if (time_us && limited < kRelativeBelow) *time_us += now_us_;
    const auto same = std::find_if(out_.begin() + static_cast<std::ptrdiff_t>(first_), out_.end(),
                                   [&](const Reading& reading) {
                                     return reading.stream == stream && reading.time_us == time_us;
                                   });
    if (same != out_.end()) return *same;
    Reading& added = out_.emplace_back();
    added.stream = stream;
    added.time_us = time_us;
    return added;
  }

  const std::string& stream_;
  const std::int64_t now_us_;
  std::vector<Reading>& out_;
  const std::size_t first_;
  Base base_;
  std::vector<ResolvedRecord> records_;
  std::map<std::pair<std::string, std::string>, MainUnit> main_units_;  // by stream and field
};

}  // namespace

Result<void> read_senml(std::string_view json, const std::string& stream, std::int64_t now_us,
                        std::vector<Reading>& out) {
  try {
    const Json document = parse_json<Json>(json);
    if (!document.is_array()) return {Errc::malformed, excerpt(json) + " is not a SenML pack"};
    Pack pack(stream, now_us, out);
    for (const Json& record : document) DUNLIN_TRY(pack.read(record));
    pack.finish();
    return {};
  } catch (const std::exception& error) {
    return {Errc::malformed, excerpt(error.what())};
  }
}

}  // namespace dunlin::formats
