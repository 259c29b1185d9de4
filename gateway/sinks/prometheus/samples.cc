#include "gateway/sinks/prometheus/samples.h"

#include <snappy.h>

#include <algorithm>
#include <bit>
#include <cmath>

#include "common/base/text/utf8.h"
#include "common/core/codec/varint.h"
#include "common/query/output/format_table.h"
#include "common/series/rollups/totals.h"
#include "gateway/sinks/output.h"

namespace dunlin::gateway::remote_write {

namespace {

// VictoriaMetrics silently drops the labels after the 30th, which would merge series. So the tags
// beyond this number share one label.
constexpr std::size_t kTagLabelsMax = 23;
constexpr std::size_t kTagBytesMax = 2048;  // of all names and values of a reading's tags

std::size_t bytes_of_tags(const Tags& tags) {
  std::size_t bytes = 0;
  for (const auto& [key, value] : tags) bytes += key.size() + value.size();
  return bytes;
}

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
std::optional<double> sample_value(const series::Value& value) {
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

std::string label_of_tag(const std::string& tag) {
  constexpr std::string_view kTaken[] = {"node", "name", "stream", "field", "unit"};
  if (std::ranges::count(kTaken, std::string_view(tag)) > 0) return tag + "__tag";
  const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
  if (identifier(tag) == tag && !is_digit(tag[0]) && tag.find('-') == tag.npos) return tag;
  // For a name with "__", identifier() appends a hash.
  std::string label = identifier("tag__" + tag);
  std::ranges::replace(label, '-', '_');
  return label;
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
    } else {
      choose(samples_[kept - 1], sample);
    }
  }
  samples_.resize(kept);
}

void Samples::choose(Sample& kept, const Sample& other) {
  const Source &a = readings_[kept.reading], &b = readings_[other.reading];
  if (a.block->is_point(a.at) && a.block->part.time(a.at) == b.block->part.time(b.at) &&
      a.block->nanos(a.at) == b.block->nanos(b.at)) {
    if (b.block->write_order(b.at) > a.block->write_order(a.at)) kept = other;
  } else if (kept.value != other.value) {
    refuse(other.reading, "a series can have only one value in each millisecond");
  }
}

void Samples::refuse(std::size_t reading, std::string_view reason) {
  if (refused_.insert(reading).second) refusals_.add(*readings_[reading].block, 1, reason);
}

const std::string* Samples::series_of(const Block& block, const Tags& tags, const Field* field) {
  const series::Catalog::Shape* const shape = block.part.columns->shape;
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
  Tags tag_labels, further;
  for (const auto& [key, value] : tags) {
    if (tag_labels.size() < kTagLabelsMax) {
      tag_labels.emplace_back(label_of_tag(key), value);
    } else {
      further.emplace_back(key, value);
    }
  }
  if (!further.empty()) tag_labels.emplace_back("more__tags", tags_json(further));
  for (const auto& [label, value] : tag_labels) labels[label] = value;
  std::string encoded = encode_labels(labels);
  if (!limit_.admit(*block.log, shape->stream->name, tags, encoded)) return nullptr;
  return &*series_.insert(std::move(encoded)).first;
}

void Samples::add(const Block& block) {
  for (std::size_t at = block.part.begin; at < block.part.end; ++at) {
    const std::size_t reading = readings_.size();
    readings_.push_back({&block, at});
    const UtcMicros time = block.part.time(at).value_or(0);
    // Refuse a reading without a time, or from the future. After a sample from the far future,
    // Prometheus would refuse all others as too old.
    if (time <= 0 || time > times_.now + kClockLeadMax) {
      refuse(reading,
             "the time of a reading is unknown or in the future; check the device's clock");
      continue;
    }
    const Tags tags = block.tags(at);
    if (bytes_of_tags(tags) > kTagBytesMax) {
      refuse(reading, "the tags of a reading of the stream " +
                          query::printable(block.part.columns->shape->stream->name) +
                          " have more than 2048 bytes");
      continue;
    }
    const std::vector<Field>& fields = block.fields();
    Labels& known = found_[{block.log, block.part.columns->shape, tags}];
    known.resize(fields.size() + 1);
    const auto labels_of = [&](std::size_t i) {
      if (!known[i]) known[i] = series_of(block, tags, i < fields.size() ? &fields[i] : nullptr);
      return *known[i];
    };
    const std::size_t before = samples_.size();
    for (std::size_t i = 0; i < fields.size() && block.values(i) != nullptr; ++i) {
      if (!is_measured(fields[i])) continue;
      const auto value = sample_value(series::stored_value(*block.values(i), at, fields[i]));
      if (!value) continue;
      if (const std::string* const series = labels_of(i)) {
        samples_.push_back({series, time / 1000, *value, reading});
      } else {
        refuse(reading, "there are too many series");
      }
    }
    if (time >= times_.late_before || samples_.size() == before) continue;
    if (const std::string* const series = labels_of(fields.size()))
      samples_.push_back({series, time / 1000, 1, reading});
  }
}

}  // namespace dunlin::gateway::remote_write
