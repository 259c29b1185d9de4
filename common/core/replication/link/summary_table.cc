#include "common/core/replication/link/summary_table.h"

#include <algorithm>
#include <set>
#include <utility>

#include "common/core/log/internal_stream.h"
#include "common/core/log/limits.h"
#include "common/core/log/summary_stream.h"

namespace dunlin::replication {

namespace {

constexpr std::int64_t kPeriodSeconds[] = {1,    10,   30,     60,     300,    900,
                                           1800, 3600, 10'800, 21'600, 43'200, 86'400};

bool has_numbers(const Field& field) {
  return field.type != FieldType::tag && field.type != FieldType::text;
}

// Returns a cell as an integer or a finite real number, or as missing.
Cell number_in(Cell cell) {
  if (cell.kind == Cell::Kind::boolean) {
    cell.kind = Cell::Kind::integer;
    cell.integer = cell.boolean ? 1 : 0;
  }
  const bool finite = cell.kind == Cell::Kind::real && __builtin_isfinite(cell.real);
  return finite || cell.kind == Cell::Kind::integer ? cell : Cell();
}

Cell as_real(Cell cell, int decimals) {
  if (cell.kind == Cell::Kind::real) return cell;
  std::int64_t scale = 1;
  for (int i = 0; i < decimals; ++i) scale *= 10;
  cell.kind = Cell::Kind::real;
  cell.real = static_cast<double>(cell.integer) / static_cast<double>(scale);
  return cell;
}

bool both_integers(const Cell& a, const Cell& b) {
  return a.kind == Cell::Kind::integer && b.kind == Cell::Kind::integer;
}

bool is_less(const Cell& a, const Cell& b, int decimals) {
  if (both_integers(a, b)) return a.integer < b.integer;
  return as_real(a, decimals).real < as_real(b, decimals).real;
}

Cell sum_of(const Cell& a, const Cell& b, int decimals) {
  Cell sum = a;
  if (both_integers(a, b) && !__builtin_add_overflow(a.integer, b.integer, &sum.integer))
    return sum;
  sum = as_real(a, decimals);
  sum.real += as_real(b, decimals).real;
  return sum;
}

}  // namespace

std::optional<StreamSchema> summary_schema(const StreamSchema& stream) {
  StreamSchema out{summary_stream_of(stream.name), {}};
  for (const char* name : {kSummarySeconds, kSummaryReadings, kSummaryEpoch, kSummaryFirst,
                           kSummaryLast, kSummaryBytes})
    out.fields.push_back({name, FieldType::int64, ""});
  for (const Field& field : stream.fields) {
    if (field.type == FieldType::tag) out.fields.push_back(field);
  }
  for (const Field& field : stream.fields) {
    if (!has_numbers(field)) continue;
    out.fields.push_back({field.name + kCountSuffix, FieldType::int64, ""});
    const FieldType type = field.type == FieldType::boolean ? FieldType::int64 : field.type;
    for (const char* suffix : {kMinSuffix, kMaxSuffix, kSumSuffix})
      out.fields.push_back({field.name + suffix, type, field.unit, field.decimals});
  }
  std::set<std::string_view> names;
  const auto is_new = [&](const Field& field) {
    return field.name.size() <= kNameBytesMax && names.insert(field.name).second;
  };
  if (is_internal_stream(stream.name) || out.name.size() > kNameBytesMax ||
      out.fields.size() > kFieldsMax || !std::ranges::all_of(out.fields, is_new))
    return std::nullopt;
  return out;
}

void SummaryTable::Totals::add(const Totals& other, int decimals) {
  if (other.count == 0) return;
  if (count == 0) return void(*this = other);
  count += other.count;
  if (is_less(other.min, min, decimals)) min = other.min;
  if (is_less(max, other.max, decimals)) max = other.max;
  sum = sum_of(sum, other.sum, decimals);
}

SummaryTable::SummaryTable(Duration period) {
  while (step_ + 1 < std::size(kPeriodSeconds) &&
         std::chrono::seconds(kPeriodSeconds[step_ + 1]) < period)
    step_ += 1;
}

Duration SummaryTable::period() const {
  return std::chrono::seconds(kPeriodSeconds[step_]);
}

SummaryTable::Period& SummaryTable::period_at(const Stream& stream, Periods& periods,
                                              std::int64_t time) {
  const std::int64_t length = period().count();
  time = std::max(time, INT64_MIN + length);
  const auto [at, fresh] = periods.try_emplace(time - (time % length + length) % length);
  if (fresh) {
    at->second.fields.resize(stream.numbers.size());
    size_ += 1 + stream.numbers.size();
  }
  return at->second;
}

void SummaryTable::add(const Define& define, const Samples& samples) {
  const auto [found, fresh] = streams_.try_emplace({define.id, samples.boot});
  Stream& stream = found->second;
  const std::vector<Field>& fields = define.schema.fields;
  if (fresh) stream.schema = define.schema;
  for (std::size_t f = 0; fresh && f < fields.size(); ++f) {
    if (fields[f].type == FieldType::tag) stream.tags.push_back(f);
    if (has_numbers(fields[f])) stream.numbers.push_back(f);
  }
  const Rows& rows = samples.rows;
  std::vector<std::string> tags(stream.tags.size());
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const auto cell = [&](std::size_t f) { return f < rows.fields() ? rows.cell(row, f) : Cell(); };
    for (std::size_t i = 0; i < tags.size(); ++i) {
      const Cell tag = cell(stream.tags[i]);
      tags[i] = tag.kind == Cell::Kind::text ? rows.text(tag) : "";
    }
    earliest_ = std::min(earliest_, rows.time(row));
    latest_ = std::max(latest_, rows.time(row));
    Period& totals = period_at(stream, stream.series[tags], rows.time(row));
    totals.readings += 1;
    for (std::size_t i = 0; i < stream.numbers.size(); ++i) {
      const Cell value = number_in(cell(stream.numbers[i]));
      if (value.kind == Cell::Kind::missing) continue;
      totals.fields[i].add({1, value, value, value}, fields[stream.numbers[i]].decimals);
    }
  }
}

bool SummaryTable::coarsen() {
  const std::uint64_t span =
      static_cast<std::uint64_t>(latest_) - static_cast<std::uint64_t>(earliest_);
  if (size_ == 0 || step_ + 1 == std::size(kPeriodSeconds) ||
      span < static_cast<std::uint64_t>(period().count()))
    return false;
  step_ += 1;
  size_ = 0;
  for (auto& [key, stream] : streams_) {
    for (auto& [tags, periods] : stream.series) {
      for (const auto& [start, part] : std::exchange(periods, {})) {
        Period& whole = period_at(stream, periods, start);
        whole.readings += part.readings;
        for (std::size_t i = 0; i < part.fields.size(); ++i)
          whole.fields[i].add(part.fields[i], stream.schema.fields[stream.numbers[i]].decimals);
      }
    }
  }
  return true;
}

std::vector<SummaryRows> SummaryTable::rows(const Batch& batch) const {
  std::vector<SummaryRows> all;
  for (const auto& [key, stream] : streams_) {
    const StreamSchema schema = summary_schema(stream.schema).value();
    Rows rows(schema.fields.size());
    for (const auto& [tags, periods] : stream.series) {
      for (const auto& [start, totals] : periods) {
        rows.begin_row(start);
        rows.add_integer(kPeriodSeconds[step_]);
        rows.add_integer(totals.readings);
        for (const std::uint64_t number :
             {batch.epoch.value, batch.entries.first, batch.entries.last, batch.bytes})
          rows.add_integer(static_cast<std::int64_t>(number));
        for (const std::string& tag : tags) tag.empty() ? rows.add_missing() : rows.add_text(tag);
        for (const Totals& field : totals.fields) {
          field.count == 0 ? rows.add_missing() : rows.add_integer(field.count);
          for (const Cell& cell : {field.min, field.max, field.sum}) rows.add_cell(rows, cell);
        }
      }
    }
    all.push_back({schema, key.second, std::move(rows)});
  }
  return all;
}

}  // namespace dunlin::replication
