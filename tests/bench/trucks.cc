#include "tests/bench/trucks.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <optional>

namespace dunlin::bench {

namespace {

constexpr std::int64_t kPowersOfTen[] = {1, 10, 100, 1'000, 10'000, 100'000};
constexpr std::size_t kFleetTag = 1, kLatitude = 0, kVelocity = 3, kLoad = 1;

StreamSchema with_truck_tags(std::string name, const std::vector<Field>& fields) {
  StreamSchema schema{std::move(name), {}};
  for (const char* tag : {"truck", "fleet", "driver", "model", "device_version", "load_capacity",
                          "fuel_capacity", "nominal_fuel_consumption"})
    schema.fields.push_back({tag, FieldType::tag, ""});
  schema.fields.insert(schema.fields.end(), fields.begin(), fields.end());
  return schema;
}

struct RunningMean {
  double sum = 0, count = 0;
  void add(double value) {
    sum += value;
    count += 1;
  }
  double value() const { return sum / count; }
};

// Adds the answers for one truck. `loads` collects the loads of each fleet.
void answer_for_truck(const std::vector<TruckRow>& rows, bool by_series, bool is_the_one,
                      TruckAnswers::Grouped& out, std::map<std::string, RunningMean>& loads) {
  if (rows.empty()) return;
  const auto& tags = *rows[0].tags;
  const auto fleet_of = [&](std::size_t left_out) {
    return left_out == kFleetTag ? std::string() : tags[kFleetTag];
  };
  std::map<std::size_t, std::optional<double>> newest;
  std::map<std::pair<std::size_t, UtcMicros>, RunningMean> hours;
  std::map<std::size_t, RunningMean> own_loads;
  for (const TruckRow& row : rows) {
    const std::size_t series = by_series ? row.tag_left_out : 0;
    if (row.stream == 1) {
      if (row.field_left_out != kLoad)
        (by_series ? own_loads[series] : loads[fleet_of(row.tag_left_out)]).add(row.value(kLoad));
      continue;
    }
    if (row.field_left_out != kLatitude) newest[series] = row.value(kLatitude);
    if (row.field_left_out == kLatitude && !by_series) newest[series].reset();
    if (row.field_left_out == kVelocity) continue;
    hours[{series, row.time / 3'600'000'000}].add(row.value(kVelocity));
    if (is_the_one) out.one.add("", row.value(kVelocity));
  }
  for (const auto& [series, latitude] : newest) {
    if (latitude) out.newest.add(tags[0], *latitude);
  }
  for (const auto& [hour, mean] : hours) out.hourly.add(tags[0], mean.value());
  for (const auto& [series, mean] : own_loads) loads[fleet_of(series)].add(mean.value());
}

}  // namespace

const std::array<StreamSchema, 2>& truck_streams() {
  const auto number = [](const char* name, std::uint8_t decimals) {
    return Field{name, FieldType::decimal, "", decimals};
  };
  static const std::array<StreamSchema, 2> streams{
      with_truck_tags("readings",
                      {number("latitude", 5), number("longitude", 5), number("elevation", 0),
                       number("velocity", 0), number("heading", 0), number("grade", 0),
                       number("fuel_consumption", 1)}),
      with_truck_tags("diagnostics", {number("fuel_state", 1), number("current_load", 0),
                                      Field{"status", FieldType::int64, ""}})};
  return streams;
}

double TruckRow::value(std::size_t field) const {
  const std::uint8_t decimals = truck_streams()[stream].fields[kTruckTags + field].decimals;
  return static_cast<double>(values[field]) / static_cast<double>(kPowersOfTen[decimals]);
}

void TruckRow::add_to(std::string& line_protocol) const {
  const StreamSchema& schema = truck_streams()[stream];
  line_protocol += schema.name;
  for (std::size_t i = 0; i < kTruckTags; ++i) {
    if (i == tag_left_out) continue;
    line_protocol.append(",").append(schema.fields[i].name).append("=").append((*tags)[i]);
  }
  const char* separator = " ";
  for (std::size_t i = 0; i < fields(); ++i) {
    if (i == field_left_out) continue;
    const Field& field = schema.fields[kTruckTags + i];
    const std::int64_t unit = kPowersOfTen[field.decimals];  // no value is negative
    line_protocol.append(std::exchange(separator, ",")).append(field.name).append("=");
    line_protocol += std::to_string(values[i] / unit);
    if (unit > 1) line_protocol.append(".").append(std::to_string(unit + values[i] % unit), 1);
    if (field.type == FieldType::int64) line_protocol += 'i';
  }
  line_protocol.append(" ").append(std::to_string(time)).append("\n");
}

void TruckRow::add_to(Rows& rows) const {
  rows.begin_row(time);
  for (std::size_t i = 0; i < kTruckTags; ++i)
    i == tag_left_out ? rows.add_missing() : rows.add_text((*tags)[i]);
  for (std::size_t i = 0; i < fields(); ++i)
    i == field_left_out ? rows.add_missing() : rows.add_integer(values[i]);
}

Truck::Truck(const TruckOptions& options, std::size_t number)
    : options_(options), random_(Random(number).next()), time_(options.start) {
  const auto any = [&](const std::vector<const char*>& choices) {
    return std::string(choices[random_.below(choices.size())]);
  };
  tags_ = {"truck_" + std::to_string(number),
           any({"East", "North", "South", "West"}),
           "driver_" + std::to_string(random_.below(50)),
           any({"F-150", "G-2000", "H-2"}),
           any({"v1.0", "v1.5", "v2.3"}),
           any({"1500", "2000", "5000"}),
           any({"150", "200", "300"}),
           any({"12", "15", "19"})};
  position_ = {90 * random_.unit(),
               180 * random_.unit(),
               500 * random_.unit(),
               100 * random_.unit(),
               360 * random_.unit(),
               0,
               25};
  load_ = static_cast<std::int64_t>(random_.below(5001));
}

void Truck::drive(std::vector<TruckRow>& out) {
  // Each field of `readings` walks at random between 0 and its highest value.
  constexpr double kSteps[] = {0.005, 0.005, 10, 10, 5, 5, 5};
  constexpr double kHighest[] = {90, 180, 5000, 100, 360, 100, 50};
  TruckRow moved{&tags_, 0, time_};
  for (std::size_t i = 0; i < position_.size(); ++i) {
    position_[i] =
        std::clamp(position_[i] + kSteps[i] * (2 * random_.unit() - 1), 0.0, kHighest[i]);
    const std::int64_t unit = kPowersOfTen[truck_streams()[0].fields[kTruckTags + i].decimals];
    moved.values[i] = std::llround(position_[i] * static_cast<double>(unit));
  }
  emit(moved, out);
  fuel_ = fuel_ < 0.05 ? 1 : fuel_ - random_.unit() / 1000;
  if (random_.below(100) == 0) load_ = static_cast<std::int64_t>(random_.below(5001));
  emit({&tags_, 1, time_, {std::llround(fuel_ * 10), load_, 0}}, out);
  time_ += options_.interval_seconds * 1'000'000;
}

void Truck::emit(TruckRow row, std::vector<TruckRow>& out) {
  if (options_.disorder) {
    if (random_.below(100) < 10) return;
    if (random_.below(100) < 30) row.delay = 1 + random_.below(9);
    if (random_.below(100) < 10) row.field_left_out = random_.below(row.fields());
    if (random_.below(100) < 1) row.tag_left_out = 1 + random_.below(kTruckTags - 1);
  }
  out.push_back(row);
}

std::vector<Truck> make_trucks(const TruckOptions& options) {
  std::vector<Truck> trucks;
  for (std::size_t i = 0; i < options.trucks; ++i) trucks.emplace_back(options, i);
  return trucks;
}

void delay_rows(std::vector<TruckRow>& rows) {
  for (std::size_t i = rows.size(); i-- > 0;) {
    const std::size_t end = std::min(i + rows[i].delay + 1, rows.size());
    if (rows[i].delay > 0) std::rotate(rows.data() + i, rows.data() + i + 1, rows.data() + end);
  }
}

Result<void> for_each_batch(const TruckOptions& options,
                            const std::function<Result<void>(const std::vector<TruckRow>&)>& take) {
  std::vector<Truck> trucks = make_trucks(options);
  std::vector<TruckRow> rows;
  for (std::int64_t tick = 1; tick <= options.ticks(); ++tick) {
    for (Truck& truck : trucks) {
      truck.drive(rows);
      const bool last = tick == options.ticks() && &truck == &trucks.back();
      if (rows.size() < 10'000 && !last) continue;
      delay_rows(rows);
      DUNLIN_TRY(take(rows));
      rows.clear();
    }
  }
  return {};
}

void Checksum::add(std::string_view key, double value) {
  rows += 1;
  sum += value * static_cast<double>(1 + std::hash<std::string_view>()(key) % 101);
}

bool Checksum::matches(const Checksum& other) const {
  return rows == other.rows && std::abs(sum - other.sum) <= 1e-9 * std::abs(sum);
}

TruckAnswers answers_of(const TruckOptions& options) {
  TruckAnswers out;
  std::map<std::string, RunningMean> means_of_series, loads;
  for (Truck& truck : make_trucks(options)) {
    std::vector<TruckRow> rows;
    for (std::int64_t tick = 0; tick < options.ticks(); ++tick) truck.drive(rows);
    for (const TruckRow& row : rows) {
      out.rows[row.stream] += 1;
      out.values += row.fields() - (row.field_left_out == kNothingLeftOut ? 0 : 1);
    }
    const bool is_the_one = truck.name() == options.name_of_one();
    answer_for_truck(rows, true, is_the_one, out.by_series, means_of_series);
    answer_for_truck(rows, false, is_the_one, out.by_tag, loads);
  }
  for (const auto& [fleet, mean] : means_of_series) out.by_series.by_fleet.add(fleet, mean.value());
  for (const auto& [fleet, mean] : loads) out.by_tag.by_fleet.add(fleet, mean.value());
  return out;
}

}  // namespace dunlin::bench
