#include "common/ingest/streams.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/row_parts.h"
#include "common/base/time/dated_ahead.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/field_metadata.h"
#include "common/core/log/limits.h"
#include "common/core/log/points.h"
#include "common/core/log/stream_quota.h"
#include "common/formats/field_spec.h"
#include "common/formats/text.h"
#include "common/ingest/series_keys.h"

namespace dunlin::ingest {

using namespace formats;

namespace {

bool is_point(const Reading& reading) {
  return std::ranges::any_of(reading.values, [](const NamedValue& value) {
    return value.is_tag() && value.field.name == kDatabaseTag;
  });
}

// Returns about how much memory a batch takes.
std::size_t bytes_of(const Rows& rows) {
  return (rows.fields() + 1) * rows.size() * sizeof(Cell) + RowParts::text(rows).size();
}

}  // namespace

std::size_t SelfDefiningStreams::Stream::find(std::string_view name) const {
  if (!index.empty()) {
    const auto found = index.find(std::string(name));
    return found != index.end() ? found->second : kNowhere;
  }
  const auto found = std::ranges::find(schema.fields, name, &Field::name);
  return found != schema.fields.end() ? static_cast<std::size_t>(found - schema.fields.begin())
                                      : kNowhere;
}

std::size_t SelfDefiningStreams::Stream::find(std::string_view name, bool is_tag) const {
  const std::size_t at = find(name);
  return at != kNowhere && (schema.fields[at].type == FieldType::tag) == is_tag ? at : kNowhere;
}

void SelfDefiningStreams::Stream::add_fields(std::vector<Field> fields) {
  constexpr std::size_t kSearchedMax = 24;
  if (schema.fields.empty()) {
    schema.fields = std::move(fields);
  } else {
    std::ranges::move(fields, std::back_inserter(schema.fields));
  }
  if (schema.fields.size() <= kSearchedMax) return;
  for (std::size_t at = index.size(); at < schema.fields.size(); ++at)
    index.emplace(schema.fields[at].name, at);
}

// Handles the common case of place(): the stream has all tags and fields of the reading in the same
// order, perhaps with others between them.
bool SelfDefiningStreams::fits_in_order(const Stream& stream, const Reading& reading) {
  const std::vector<Field>& fields = stream.schema.fields;
  positions_.clear();
  std::size_t at = 0, text_bytes = 0;
  for (const NamedValue& value : reading.values) {
    while (at < fields.size() && fields[at].name != value.field.name) ++at;
    if (at == fields.size() || (fields[at].type == FieldType::tag) != value.is_tag()) return false;
    positions_.push_back(at++);
    text_bytes += value.text.size();
  }
  return text_bytes <= kTextBytesMax && positions_.size() <= kFieldsMax &&
         !reading.values.empty() && !reading.values.back().is_tag();
}

// Looks up the stream's field for each value of a reading. Stores the field's index in positions_,
// or kNowhere if the value is unusable. The stream itself does not change.
Result<void> SelfDefiningStreams::place(const Stream& stream, Reading& reading, Changes& changes) {
  positions_.assign(reading.values.size(), kNowhere);
  if (stream.schema.fields.empty())
    changes.added.reserve(std::min(reading.values.size(), kFieldsMax));
  std::size_t text_bytes = 0, values = 0, fields = 0;
  for (const bool tags : {true, false}) {
    for (std::size_t i = 0; i < reading.values.size(); ++i) {
      const NamedValue& value = reading.values[i];
      if (value.is_tag() != tags) continue;
      const Result<std::size_t> at =
          text_bytes + value.text.size() > kTextBytesMax
              ? Error{Errc::too_large, value.field.name + ": more than 16 KiB of text"}
          : values == kFieldsMax
              ? Error{Errc::too_large, "a reading has at most 256 tags and fields, so " +
                                           value.field.name + " is dropped"}
              : place(stream,
                      tags ? value.field : renamed_beside_tags(stream, reading, value.field),
                      changes);
      // Without one of its tags, the reading would count as that of another sensor.
      if (!at.ok() && tags)
        return {at.error().code,
                at.error().context + "; the reading needs this tag and is dropped"};
      if (!at.ok()) {
        reading.complain(at.error());
        continue;
      }
      positions_[i] = *at;
      text_bytes += value.text.size();
      values += 1;
      fields += tags ? 0 : 1;
    }
  }
  if (fields > 0) return {};
  return std::exchange(reading.complaint, std::nullopt)
      .value_or(Error{Errc::malformed, "the reading has no field"});
}

// Returns whether the stream's batch may lack room for the new fields of a reading.
bool SelfDefiningStreams::overflows(const Stream& stream, const Reading& reading) {
  std::size_t fields = stream.schema.fields.size();
  for (const NamedValue& value : reading.values)
    fields += stream.find(value.field.name, value.is_tag()) == kNowhere ? 1U : 0U;
  return fields > (is_point(reading) ? kFieldsMax : kWriterFieldsMax) &&
         !stream.schema.fields.empty();
}

// Returns whether a field of the reading is a tag of the stream, but not of the reading.
bool SelfDefiningStreams::has_tag_as_field(const Stream& stream, const Reading& reading) {
  return std::ranges::any_of(reading.values, [&](const NamedValue& value) {
    const auto is_twin = [&](const NamedValue& other) {
      return other.is_tag() && other.field.name == value.field.name;
    };
    return stream.find(value.field.name, /*is_tag=*/true) != kNowhere &&
           std::ranges::none_of(reading.values, is_twin);
  });
}

// Gives a field a suffix such as "_1" if the stream or the reading has a tag of its name.
Field SelfDefiningStreams::renamed_beside_tags(const Stream& stream, const Reading& reading,
                                               Field field) {
  const std::string wanted = field.name;
  const auto taken = [&] {
    if (stream.find(field.name, /*is_tag=*/true) != kNowhere) return true;
    const bool renamed = field.name != wanted;
    return std::ranges::any_of(reading.values, [&](const NamedValue& other) {
      return (renamed || other.is_tag()) && other.field.name == field.name;
    });
  };
  if (taken() && is_point(reading)) field.name += kFieldSuffix;
  for (int n = 1; taken(); ++n) field.name = wanted + "_" + std::to_string(n);
  return field;
}

Result<std::size_t> SelfDefiningStreams::place(const Stream& stream, const Field& field,
                                               Changes& changes) {
  const std::vector<Field>& fields = stream.schema.fields;
  if (const std::size_t known = stream.find(field.name); known != kNowhere) {
    if (field.type == FieldType::tag && fields[known].type != FieldType::tag)
      changes.tagged.push_back(known);
    return known;
  }
  std::vector<Field>& added = changes.added;
  const auto twin = std::ranges::find(added, field.name, &Field::name);
  const std::size_t at = fields.size() + static_cast<std::size_t>(twin - added.begin());
  if (twin != added.end()) return at;
  DUNLIN_TRY(check_field_name(field.name));
  if (at >= kWriterFieldsMax)
    return {Errc::too_large,
            "the stream already has 1,500 tags and fields, so " + field.name + " is dropped"};
  added.push_back(check_metadata(field).ok() ? field : without_metadata(field));
  return at;
}

// Counts a new version of a stream against the input's quota.
Result<void> SelfDefiningStreams::charge(const Stream& stream, const Changes& changes) {
  StreamSchema next = stream.schema;
  next.fields.insert(next.fields.end(), changes.added.begin(), changes.added.end());
  // The log does not repeat all fields of a wide stream, and bounds their definitions itself.
  if (stream.sparse && defines_points(next)) return {};
  const bool wide =
      stream.schema.fields.size() > (defines_points(stream.schema) ? kNarrowFieldsMax : kFieldsMax);
  const std::size_t cost = definition_cost(next) - (wide ? definition_cost(stream.schema) : 0);
  if (defined_ + cost > kInputDefinitionsMax)
    return {Errc::too_large,
            "the input has used up its quota of streams and fields, so a reading of " +
                excerpt(stream.schema.name) + " is dropped"};
  defined_ += cost;
  return {};
}

// Fills in what the stream's fields lack. Needs the field indexes that place() computed.
Result<void> SelfDefiningStreams::learn_metadata(Stream& stream, Reading& reading,
                                                 BatchSink& sink) {
  bool charged = false;
  for (std::size_t i = 0; i < positions_.size(); ++i) {
    const Field& said = reading.values[i].field;
    if ((said.unit.empty() && !has_metadata(said)) || positions_[i] == kNowhere) continue;
    Field& known = stream.schema.fields[positions_[i]];
    if (said.kind != known.kind && said.kind != FieldKind::unknown &&
        known.kind != FieldKind::unknown)
      reading.complain({Errc::malformed, "sensors disagree on the kind of " + excerpt(known.name) +
                                             ", which stays a " +
                                             std::string(to_string(known.kind))});
    const bool adds =
        (known.unit.empty() && !said.unit.empty() && is_label_text(said.unit, kNameBytesMax)) ||
        (known.kind == FieldKind::unknown && said.kind != known.kind) ||
        (known.label.empty() && !said.label.empty()) ||
        (known.states.empty() && !said.states.empty());
    if (!adds) continue;
    if (const Result<void> valid = check_metadata(said); !valid.ok()) {
      reading.complain(valid.error());
      continue;
    }
    if (!std::exchange(charged, true) && !charge(stream, {}).ok()) return {};
    const std::size_t width = stream.schema.fields.size();
    DUNLIN_TRY(flush(stream, sink));
    if (stream.schema.fields.size() < width) return {};  // the caller starts again
    const Field before = known;
    merge_metadata(known, said);
    merge_metadata(known, before);
  }
  return {};
}

bool SelfDefiningStreams::has_own_time(const Reading& reading, const Stamp& stamp) const {
  return reading.time_us && believes(*reading.time_us, stamp);
}

bool SelfDefiningStreams::believes(std::int64_t said, const Stamp& stamp) const {
  if (times_ == Times::believed) return true;
  const bool unset = times_ == Times::live ? said < kClockSetAfter : said > 0 && said < kUtcDay;
  return !unset && (!stamp.utc() || said < stamp.time_us + Duration(kDatedAheadMax).count());
}

void SelfDefiningStreams::check_time(Reading& reading, const Stamp& stamp) const {
  if (!reading.time_us || has_own_time(reading, stamp)) return;
  const std::int64_t said = *reading.time_us;
  reading.time_us.reset();
  reading.add_integer("device_time", said);
  reading.complain({Errc::malformed, "the clock of the device is not set and says " +
                                         utc_text(said) +
                                         ", so the reading gets the present time"});
}

// Each row has a cell for every field, so a wide stream gets short batches.
bool SelfDefiningStreams::is_full(const Stream& stream) {
  const std::size_t rows_max = stream.rows.fields() > kFieldsMax ? 32 : kBatchRowsMax;
  return stream.rows.size() >= rows_max || RowParts::text(stream.rows).size() >= kBatchTextBytesMax;
}

// Makes room for further rows, if possible at once for as many as the stream's last batch had.
// While many streams wait, a batch gets that room in steps, which bounds the room that stays
// unused.
void SelfDefiningStreams::grow(Stream& stream) const {
  constexpr std::size_t kFewStreams = 8, kStepCellsMax = 16 << 10;
  const std::size_t size = stream.rows.size();
  std::string& text = RowParts::text(stream.rows);
  std::size_t rows = stream.last_rows + stream.last_rows / 8;
  if (pending_.size() > kFewStreams) rows = std::min(rows, 16 * (size + 1));
  rows = std::min({std::max(rows, 4 * size), kBatchRowsMax,
                   std::max(2 * size, kStepCellsMax / stream.rows.fields())});
  if (rows == 0) rows = 1;
  stream.rows.reserve(rows);
  RowParts::series(stream.rows).reserve(rows);
  const std::size_t row_bytes = size > 0 ? text.size() / size : stream.last_row_text_bytes;
  text.reserve(std::min(rows * (row_bytes + row_bytes / 8), kBatchTextBytesMax + row_bytes));
}

void SelfDefiningStreams::note_row(Stream& stream, std::uint64_t key, bool has_time,
                                   const Stamp& stamp) {
  RowParts::series(stream.rows).push_back(key);
  if (!has_time) ++stamped_;
  stream.dated = stream.dated || (has_time && times_ != Times::believed);
  stream.arrival_us = stamp.time_us;
  if (!std::exchange(stream.queued, true)) pending_.push_back(&stream);
}

// Call it when fields of a stream move, go away or become tags.
void SelfDefiningStreams::forget_positions(Stream& stream) {
  stream.spellings.clear();
  std::erase_if(layouts_, [&](const auto& each) { return each.second.stream == &stream; });
}

// Appends the reading as a row, using the field indexes that place() computed. Fields that the
// reading lacks get a missing value.
void SelfDefiningStreams::append_row(Stream& stream, const Reading& reading, const Stamp& stamp) {
  slots_.assign(stream.schema.fields.size(), nullptr);
  for (std::size_t i = 0; i < positions_.size(); ++i) {
    if (positions_[i] != kNowhere) slots_[positions_[i]] = &reading.values[i];
  }
  if (stream.rows.size() == stream.rows.times().capacity()) grow(stream);
  stream.rows.begin_row(reading.time_us.value_or(stamp.time_us));
  std::uint64_t key = 0;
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
        if (const Field& field = stream.schema.fields[i]; field.type == FieldType::tag)
          key += tag_key(name_hash(field.name), value->text);
        break;
    }
  }
  if (reading.reached) stream.rows.reached(source_, *reading.reached);
  note_row(stream, key, reading.time_us.has_value(), stamp);
}

Result<void> SelfDefiningStreams::check_text(const Reading& reading) {
  std::size_t bytes = 0;
  for (const NamedValue& value : reading.values) bytes += value.text.size();
  if (bytes <= kTextBytesMax) return {};
  const auto length = [](const NamedValue& value) { return value.text.size(); };
  const auto longest = std::ranges::max_element(reading.values, {}, length);
  return {Errc::too_large,
          "the reading has more than 16 KiB of text; shorten " + excerpt(longest->field.name)};
}

Result<void> SelfDefiningStreams::add(Reading& reading, const Stamp& stamp, BatchSink& sink) {
  repeated_hour_.resolve(reading, stamp.utc());
  if (times_ == Times::recorded && reading.time_us && !has_own_time(reading, stamp))
    return {Errc::malformed,
            "the time reads as " + utc_text(*reading.time_us) +
                ", so the row is left out; check the time format and the clock of the logger"};
  if (!sink.cleans() && !keeps_) return add_clean(reading, stamp, sink);
  Reading& copy = cleaned_ = reading;  // parsers use the fields of their reading again
  Result<void> added;
  if (!sink.cleans() || sink.clean(copy)) {
    check_time(copy, stamp);  // the deadband must not believe a clock that is not set
    if ((!keeps_ || keeps_(copy)) && sink.is_news(copy, stamp))
      added = add_clean(copy, stamp, sink);
    if (!added.ok()) sink.forget_news();
  }
  reading.complaint = std::move(copy.complaint);
  return added;
}

Result<void> SelfDefiningStreams::add_clean(Reading& reading, const Stamp& stamp, BatchSink& sink) {
  if (refuses_long_texts_) DUNLIN_TRY(check_text(reading));
  check_time(reading, stamp);
  const bool quota_left = defined_ < kInputNewStreamsMax;
  auto found = streams_.find(reading.stream);
  const bool unknown = found == streams_.end();
  if (unknown) {
    if (is_point(reading)
            ? !check_measurement(reading.stream).ok()
            : reading.stream.empty() || stream_name_from(reading.stream) != reading.stream) {
      return {Errc::malformed, excerpt(reading.stream) + " cannot be the name of a stream"};
    }
    if (!sink.admits(reading.stream, quota_left)) {
      return Error{Errc::too_large,
                   "there are too many streams, so " + excerpt(reading.stream) + " is dropped",
                   kTooManyStreams};
    }
    found = streams_.try_emplace(reading.stream).first;
    found->second.schema.name = reading.stream;
  }
  Stream& stream = found->second;
  Changes changes;
  Result<void> placed;
  bool joins = false;  // new fields join the version of the waiting rows
  if (!fits_in_order(stream, reading)) {
    // Waiting fields that the log will refuse must not take the room of those that it knows.
    if (overflows(stream, reading)) DUNLIN_TRY(flush(stream, sink));
    const bool crowded = is_point(reading) && overflows(stream, reading);
    if (crowded || (is_point(reading) && has_tag_as_field(stream, reading))) {
      DUNLIN_TRY(flush(stream, sink));
      forget_positions(stream);
      stream = {.schema = {reading.stream, {}},
                .queued = stream.queued,
                .sparse = stream.sparse || crowded};
    }
    placed = place(stream, reading, changes);
    joins = is_point(reading) && source_.empty() && changes.tagged.empty() && !stream.rows.empty();
  }
  // A stream that the sink admits beyond the quota must not use up the room for new fields.
  const bool charged = !changes.empty() && !joins && (quota_left || !unknown);
  const std::size_t defined_before = defined_;
  if (placed.ok() && charged) placed = charge(stream, changes);
  const std::size_t cost = defined_ - defined_before;
  if (!placed.ok()) {
    if (unknown) streams_.erase(found);
    return placed;
  }

  const bool provisional = !reading.time_us && stamp.provisional;
  if ((!changes.empty() && !joins) || is_full(stream) || provisional != stream.provisional) {
    const std::size_t placed_among = stream.schema.fields.size();
    DUNLIN_TRY(flush(stream, sink));
    if (stream.schema.fields.size() < placed_among) {  // the positions have changed
      defined_ -= std::min(defined_, cost);
      return add_clean(reading, stamp, sink);
    }
    stream.provisional = provisional;
  }
  if (!changes.tagged.empty()) forget_positions(stream);
  for (const std::size_t at : changes.tagged) {
    Field& field = stream.schema.fields[at];
    field = {field.name, FieldType::tag};
  }
  stream.add_fields(std::move(changes.added));
  widen(stream.rows, stream.schema.fields.size());

  const std::size_t width = stream.schema.fields.size();
  DUNLIN_TRY(learn_metadata(stream, reading, sink));
  if (stream.schema.fields.size() < width) return add_clean(reading, stamp, sink);
  append_row(stream, reading, stamp);
  return {};
}

Result<void> SelfDefiningStreams::flush(Stream& stream, BatchSink& sink) {
  if (stream.rows.empty()) return {};
  Rows rows = std::exchange(stream.rows, Rows(stream.schema.fields.size()));
  stream.last_rows = rows.size();
  stream.last_row_text_bytes = RowParts::text(rows).size() / rows.size();
  series_.release();
  if (times_ == Times::live && !utc_probably_behind()) {
    TimeSpan times;
    for (const UtcMicros time : rows.times()) times.extend({time, time});
    if (seems_misdated(times, stream.arrival_us))
      sink.doubt_times(
          "readings of " + excerpt(stream.schema.name) +
          " are dated ahead, so they count late; check `timezone` and the sensor's clock");
  }
  const bool dated = std::exchange(stream.dated, false);
  Result<void> result = repeated_ && !stream.provisional
                            ? sink.append_new(stream.schema, std::move(rows))
                        : dated ? sink.append_dated(stream.schema, std::move(rows))
                                : sink.append(stream.schema, std::move(rows), stream.provisional);
  if (result.ok() || result.error().code == Errc::closed) return result;
  if (result.error().reason == "fields_dropped") {
    // The sink has stored the rest (sampler.cc). The dropped fields give back their room and quota.
    const std::string& unfit = result.error().payload;
    if (unfit.find('1') != unfit.npos)
      defined_ -= std::min(defined_, definition_cost(stream.schema));
    std::size_t at = unfit.find_first_of("01");
    forget_positions(stream);
    stream.index.clear();
    std::vector<Field> kept;
    for (Field& field : std::exchange(stream.schema.fields, {})) {
      if (unfit[at++] != '1') kept.push_back(std::move(field));
    }
    stream.add_fields(std::move(kept));
    stream.rows = Rows(stream.schema.fields.size());
  } else if (!source_.empty()) {
    return result;
  } else {
    refusal_ = result.error();
  }
  sink.report(stream.schema.name, result.error());
  return {};
}

Result<void> SelfDefiningStreams::make_room(BatchSink& sink) {
  if (defined_ < kInputDefinitionsMax / 4) return {};
  const Result<void> flushed = flush(sink);
  layouts_.clear();
  streams_.clear();
  defined_ = 0;
  return flushed;
}

Result<void> SelfDefiningStreams::flush_large(BatchSink& sink) {
  constexpr std::size_t kLargeBytes = 64 << 10, kWaitingBytesMax = 128 << 10;
  series_.release();
  std::size_t waiting = 0;
  for (Stream* stream : pending_) {
    if (bytes_of(stream->rows) >= kLargeBytes) DUNLIN_TRY(flush(*stream, sink));
    waiting += bytes_of(stream->rows);
  }
  return waiting > kWaitingBytesMax ? flush(sink) : Result<void>();
}

Result<void> SelfDefiningStreams::flush(BatchSink& sink) {
  series_.release();
  Result<void> result;
  for (Stream* stream : pending_) {
    stream->queued = false;
    if (Result<void> flushed = flush(*stream, sink); !flushed.ok()) result = flushed;
  }
  pending_.clear();
  return result;
}

}  // namespace dunlin::ingest
