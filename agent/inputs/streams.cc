#include "agent/inputs/streams.h"

#include <algorithm>
#include <utility>

#include "common/base/wall_clock.h"
#include "common/formats/field_spec.h"
#include "common/formats/text.h"
#include "common/log/limits.h"
#include "common/log/stream_quota.h"

namespace dunlin::agent {

Result<void> hand_over(InputSink& sink, const StreamSchema& schema, Rows rows, bool since_boot,
                       const std::string& where) {
  if (rows.empty()) return {};
  Result<void> result = sink.append(schema, std::move(rows), since_boot);
  if (result.ok() || result.error().code == Errc::closed) return result;
  sink.report(where, result.error());
  return {};
}

// Looks up the stream's field for each value of a reading. Stores the field's index in positions_,
// or kNowhere if the value is unusable. Fields that the stream does not have yet go into `added`;
// the stream itself does not change.
Result<void> SelfDefiningStreams::place(const Stream& stream, Reading& reading,
                                        std::vector<Field>& added) {
  if (reading.values.empty()) return {Errc::malformed, "the reading has no field"};
  positions_.clear();
  std::size_t text_bytes = 0, taken = 0;
  for (std::size_t i = 0; i < reading.values.size(); ++i) {
    const NamedValue& value = reading.values[i];
    const Result<std::size_t> at = place(stream, value, i, added);
    const bool too_long = text_bytes + value.text.size() > kTextBytesMax;
    positions_.push_back(at.ok() && !too_long ? *at : kNowhere);
    if (positions_.back() != kNowhere) {
      text_bytes += value.text.size();
      ++taken;
    } else {
      const Error too_large{Errc::too_large, value.field.name + ": more than 16 KiB of text"};
      reading.complain(at.ok() ? too_large : at.error());
    }
  }
  return taken > 0 ? Result<void>() : *std::exchange(reading.complaint, std::nullopt);
}

Result<std::size_t> SelfDefiningStreams::place(const Stream& stream, const NamedValue& value,
                                               std::size_t expected, std::vector<Field>& added) {
  const std::string& name = value.field.name;
  const std::vector<Field>& fields = stream.schema.fields;
  // Try the expected position first, because most readings list their fields in the same order.
  if (expected < fields.size() && fields[expected].name == name) return expected;
  if (const auto found = stream.index.find(name); found != stream.index.end()) return found->second;
  const auto twin =
      std::find_if(added.begin(), added.end(), [&](const Field& f) { return f.name == name; });
  const std::size_t at = fields.size() + static_cast<std::size_t>(twin - added.begin());
  if (twin != added.end()) return at;
  DUNLIN_TRY(check_field_name(name));
  if (at >= kFieldsMax)
    return {Errc::too_large, "the stream already has 256 fields, so " + name + " is dropped"};
  added.push_back(value.field);
  return at;
}

// Counts a new version of a stream against the input's quota.
Result<void> SelfDefiningStreams::charge(const Stream& stream, const std::vector<Field>& added) {
  std::size_t cost = definition_cost(stream.schema);
  for (const Field& field : added) cost += definition_cost(field);
  if (defined_ + cost > kInputDefinitionsMax)
    return {Errc::too_large,
            "the input has used up its quota of streams and fields, so a reading of " +
                excerpt(stream.schema.name) + " is dropped"};
  defined_ += cost;
  return {};
}

void SelfDefiningStreams::check_time(Reading& reading, const Stamp& stamp) const {
  constexpr std::int64_t kYear2000 = 10'957 * kUtcDay;
  if (!reading.time_us || times_ == Times::believed) return;
  const std::int64_t said = *reading.time_us;
  const bool unset =
      times_ == Times::live ? said < kYear2000 + kUtcDay : said >= 0 && said < kUtcDay;
  if (!unset && (stamp.since_boot || said < stamp.time_us + kUtcDay)) return;
  reading.time_us.reset();
  reading.add_integer("device_time", said);
  reading.complain({Errc::malformed, "the clock of the device is not set and says " +
                                         utc_text(said) +
                                         ", so the reading gets the present time"});
}

// Appends the reading as a row, using the field indexes that place() computed. Fields that the
// reading lacks get a missing value.
void SelfDefiningStreams::append_row(Stream& stream, const Reading& reading, std::int64_t time_us) {
  slots_.assign(stream.schema.fields.size(), nullptr);
  for (std::size_t i = 0; i < positions_.size(); ++i) {
    if (positions_[i] != kNowhere) slots_[positions_[i]] = &reading.values[i];
  }
  stream.rows.begin_row(time_us);
  for (std::size_t i = 0; i < slots_.size(); ++i) {
    const NamedValue* value = slots_[i];
    if (value == nullptr) {
      stream.rows.add_missing();
      continue;
    }
    switch (value->cell.kind) {
      case Cell::Kind::missing:
        stream.rows.add_missing();
        break;
      case Cell::Kind::integer:
        stream.rows.add_decimal(value->cell.integer, value->cell.decimals + value->field.decimals -
                                                         stream.schema.fields[i].decimals);
        break;
      case Cell::Kind::real:
        stream.rows.add_real(value->cell.real);
        break;
      case Cell::Kind::boolean:
        stream.rows.add_boolean(value->cell.boolean);
        break;
      case Cell::Kind::text:
        stream.rows.add_text(value->text);
        stream.text_bytes += value->text.size();
        break;
    }
  }
}

Result<void> SelfDefiningStreams::add(Reading& reading, const Stamp& stamp, InputSink& sink) {
  check_time(reading, stamp);
  auto found = streams_.find(reading.stream);
  const bool unknown = found == streams_.end();
  if (unknown) {
    if (reading.stream.empty() || stream_name_from(reading.stream) != reading.stream) {
      return {Errc::malformed, excerpt(reading.stream) + " cannot be the name of a stream"};
    }
    if (streams_.size() >= kStreamsMax) {
      return {Errc::too_large, "the input has more than 4096 streams, so " +
                                   excerpt(reading.stream) + " is dropped"};
    }
    found = streams_.try_emplace(reading.stream).first;
    found->second.schema.name = reading.stream;
  }
  Stream& stream = found->second;
  std::vector<Field> added;
  Result<void> placed = place(stream, reading, added);
  if (placed.ok() && !added.empty()) placed = charge(stream, added);
  if (!placed.ok()) {
    if (unknown) streams_.erase(found);
    return placed;
  }

  const bool since_boot = !reading.time_us && stamp.since_boot;
  const bool full = stream.rows.size() >= kBatchRowsMax || stream.text_bytes >= kBatchTextBytesMax;
  if (!added.empty() || full || since_boot != stream.since_boot) {
    DUNLIN_TRY(flush(stream, sink));
    stream.since_boot = since_boot;
  }
  for (Field& field : added) {
    stream.index.emplace(field.name, stream.schema.fields.size());
    stream.schema.fields.push_back(std::move(field));
  }
  if (!added.empty() || stream.rows.fields() != stream.schema.fields.size()) {
    stream.rows = Rows(stream.schema.fields.size());
  }

  append_row(stream, reading, reading.time_us.value_or(stamp.time_us));
  if (reading.reached) stream.rows.reached(source_, *reading.reached);
  if (!stream.queued) pending_.push_back(&stream);
  stream.queued = true;
  return {};
}

Result<void> SelfDefiningStreams::flush(Stream& stream, InputSink& sink) {
  if (stream.rows.empty()) return {};
  Rows rows = std::exchange(stream.rows, Rows(stream.schema.fields.size()));
  stream.text_bytes = 0;
  Result<void> result = repeated_ && !stream.since_boot
                            ? sink.append_new(stream.schema, std::move(rows))
                            : sink.append(stream.schema, std::move(rows), stream.since_boot);
  if (result.ok() || result.error().code == Errc::closed || !source_.empty()) return result;
  sink.report(stream.schema.name, result.error());
  return {};
}

Result<void> SelfDefiningStreams::flush(InputSink& sink) {
  Result<void> result;
  for (Stream* stream : pending_) {
    stream->queued = false;
    if (Result<void> flushed = flush(*stream, sink); !flushed.ok()) result = flushed;
  }
  pending_.clear();
  return result;
}

}  // namespace dunlin::agent
