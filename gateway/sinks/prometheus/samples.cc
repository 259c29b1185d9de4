#include "gateway/sinks/prometheus/samples.h"

#include <snappy.h>

#include <algorithm>
#include <bit>
#include <cmath>

#include "common/base/utf8.h"
#include "common/codec/varint.h"
#include "common/query/aggregate.h"
#include "gateway/sinks/output.h"

namespace dunlin::gateway::remote_write {

namespace {

// Appends a field of Protocol Buffers that has a length: a text or a nested message.
void append_field(std::string& out, int number, std::string_view bytes) {
  out += static_cast<char>(number << 3 | 2);
  append_varint(out, bytes.size());
  out += bytes;
}

bool by_series_and_time(const Sample& a, const Sample& b) {
  return a.labels != b.labels ? std::less()(a.labels, b.labels) : a.millis < b.millis;
}

// Returns nothing for a text, and for NaN, with which Prometheus marks the end of a series.
std::optional<double> sample_value(const query::Value& value) {
  if (const auto* integer = std::get_if<std::int64_t>(&value)) return static_cast<double>(*integer);
  const double* const real = std::get_if<double>(&value);
  return real == nullptr || std::isnan(*real) ? std::nullopt : std::optional(*real);
}

}  // namespace

std::string encode_labels(const std::map<std::string_view, std::string_view>& labels) {
  std::string out;
  for (const auto& [name, value] : labels) {
    if (value.empty()) continue;
    std::string label;
    append_field(label, 1, name);
    append_field(label, 2, is_utf8(value) ? std::string(value) : identifier(value));
    append_field(out, 1, label);
  }
  return out;
}

std::string encode_request(std::span<const Sample> samples) {
  std::vector<Sample> sorted(samples.begin(), samples.end());
  if (!std::ranges::is_sorted(sorted, by_series_and_time))
    std::ranges::stable_sort(sorted, by_series_and_time);
  std::string request, series, sample;
  for (std::size_t i = 0; i < sorted.size(); ++i) {
    sample = "\x09";  // Protocol Buffers tag: field 1, the value, 64 bits
    for (int shift = 0; shift < 64; shift += 8)
      sample += static_cast<char>(std::bit_cast<std::uint64_t>(sorted[i].value) >> shift);
    sample += '\x10';  // Protocol Buffers tag: field 2, the time, a varint
    append_varint(sample, static_cast<std::uint64_t>(sorted[i].millis));
    if (series.empty()) series = *sorted[i].labels;
    append_field(series, 2, sample);
    if (i + 1 < sorted.size() && sorted[i + 1].labels == sorted[i].labels) continue;
    append_field(request, 1, series);
    series.clear();
  }
  std::string body;
  snappy::Compress(request.data(), request.size(), &body);
  return body;
}

bool SeriesLimit::admit(const NodeId& device, const std::string& labels) {
  std::set<std::size_t>& known = hashes_[device];
  const std::size_t hash = std::hash<std::string>()(labels);
  if (known.contains(hash)) return true;
  if (known.size() >= per_device_ || left_ == 0) return false;
  known.insert(hash);
  left_ -= 1;
  return true;
}

Samples::Samples(const Batch& batch, SeriesLimit& limit, Times times)
    : limit_(limit), times_(times) {
  for (const auto& [stream, blocks] : batch.streams) {
    for (const Block& block : blocks) add(block);
  }
  std::ranges::stable_sort(samples_, by_series_and_time);
  std::size_t kept = 0;
  for (const Sample& sample : samples_) {
    if (kept == 0 || by_series_and_time(samples_[kept - 1], sample)) {
      samples_[kept++] = sample;
    } else if (samples_[kept - 1].value != sample.value) {
      refuse(sample.reading, "a series can have only one value in each millisecond");
    }
  }
  samples_.resize(kept);
}

void Samples::refuse(std::size_t reading, std::string_view reason) {
  if (refused_.insert(reading).second) refusals_.add(*readings_[reading], 1, reason);
}

const std::string* Samples::series_of(const Block& block, const Field* field) {
  const query::Catalog::Shape* const shape = block.part.columns->shape;
  const auto [found, added] = found_.try_emplace({block.log, shape, field}, nullptr);
  if (!added) return found->second;
  const std::string author = block.log->log.node.to_string();
  std::map<std::string_view, std::string_view> labels{
      {"__name__", field != nullptr ? "dunlin_reading" : "dunlin_reading_late"},
      {"node", author},
      {"name", block.log->name},
      {"stream", shape->stream->name}};
  if (field != nullptr) {
    labels["field"] = field->name;
    labels["unit"] = field->unit;
  }
  std::string encoded = encode_labels(labels);
  if (limit_.admit(block.log->log.node, encoded))
    found->second = &*series_.insert(std::move(encoded)).first;
  return found->second;
}

void Samples::add(const Block& block) {
  for (std::size_t at = block.part.begin; at < block.part.end; ++at) {
    const std::size_t reading = readings_.size();
    readings_.push_back(&block);
    const UtcMicros time = block.part.time(at).value_or(0);
    // Refuse a reading without a time, or from the future. After a sample from the far future,
    // Prometheus would refuse all others as too old.
    if (time <= 0 || time > times_.now + kClockLeadMax) {
      refuse(reading,
             "the time of a reading is unknown or in the future; check the device's clock");
      continue;
    }
    const std::size_t before = samples_.size();
    for (std::size_t i = 0; i < block.fields().size() && block.values(i) != nullptr; ++i) {
      const Field& field = block.fields()[i];
      const auto value = sample_value(query::value_of(*block.values(i), at, field));
      if (!value) continue;
      if (const std::string* const series = series_of(block, &field)) {
        samples_.push_back({series, time / 1000, *value, reading});
      } else {
        refuse(reading, "there are too many series; raise series_per_device or series_max");
      }
    }
    if (time >= times_.late_before || samples_.size() == before) continue;
    if (const std::string* const series = series_of(block, nullptr))
      samples_.push_back({series, time / 1000, 1, reading});
  }
}

}  // namespace dunlin::gateway::remote_write
