#include "common/formats/senml.h"

#include <algorithm>
#include <cmath>
#include <nlohmann/json.hpp>

#include "common/base/text/json.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

using Json = nlohmann::ordered_json;
constexpr int kVersionMax = 10;
constexpr double kRelativeBelow = 268'435'456;  // smaller times, in seconds, are relative to now

// SenML's base fields (bn, bu, bt, bv, bs). Once a record sets one, it also applies to later
// records.
struct Base {
  std::string name, unit;
  double time = 0, value = 0, sum = 0;
};

class Pack {
 public:
  Pack(const std::string& stream, std::int64_t now_us, std::vector<Reading>& out)
      : stream_(stream), now_us_(now_us), out_(out), first_(out.size()) {}

  Result<void> read(const Json& record) {
    if (!record.is_object()) return {Errc::malformed, "a SenML record is not an object"};
    for (const auto& [key, member] : record.items()) {
      if (key.ends_with('_'))
        return {Errc::unsupported, "unknown mandatory SenML field " + excerpt(key)};
    }
    if (record.value("bver", kVersionMax) > kVersionMax) {
      return {Errc::unsupported, "the SenML version is later than 10"};
    }
    base_.name = record.value("bn", base_.name);
    base_.unit = record.value("bu", base_.unit);
    base_.time = record.value("bt", base_.time);
    base_.value = record.value("bv", base_.value);
    base_.sum = record.value("bs", base_.sum);
    const std::string name = record.value("n", "");
    const std::string unit = record.value("u", base_.unit);
    const std::string field = base_.name.empty() || name.empty() ? "value" : name;
    Reading& to =
        reading(base_.name.empty() ? name : base_.name, base_.time + record.value("t", 0.0));
    add_number(record, "v", field, base_.value, to);
    if (record.contains("vb")) {
      record["vb"].is_boolean() ? to.add_boolean(field, record["vb"].get<bool>())
                                : leave_out(record["vb"], field, to);
    }
    for (const char* text : {"vs", "vd"}) {
      if (!record.contains(text)) continue;
      record[text].is_string() ? to.add_text(field, record[text].get<std::string>())
                               : leave_out(record[text], field, to);
    }
    if (!to.values.empty() && to.values.back().field.name == field) {
      to.values.back().field.unit = unit;
    }
    add_number(record, "s", field + "_sum", base_.sum, to);
    return {};
  }

 private:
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

  Reading& reading(std::string name, double time) {
    while (!name.empty() && std::string_view(":/.-_").find(name.back()) != std::string_view::npos) {
      name.pop_back();
    }
    const std::string stream = name.empty() ? stream_ : stream_name_from(name);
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
};

}  // namespace

Result<void> read_senml(std::string_view json, const std::string& stream, std::int64_t now_us,
                        std::vector<Reading>& out) {
  const std::size_t before = out.size();
  Result<void> read;
  try {
    const Json document = parse_json<Json>(json);
    if (!document.is_array()) return {Errc::malformed, excerpt(json) + " is not a SenML pack"};
    Pack pack(stream, now_us, out);
    for (const Json& record : document) {
      if (read.ok()) read = pack.read(record);
    }
  } catch (const std::exception& error) {
    read = {Errc::malformed, excerpt(error.what())};
  }
  if (!read.ok()) {
    out.resize(before);
  } else {
    // Remove records that only set base values.
    std::erase_if(out, [](const Reading& reading) { return reading.values.empty(); });
  }
  return read;
}

}  // namespace dunlin::formats
