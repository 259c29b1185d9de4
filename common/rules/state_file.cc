// The format of the file `alert_states`, and of an engine in it.
#include "common/rules/state_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "common/base/os/file_descriptor.h"
#include "common/base/os/files.h"
#include "common/base/problems/problem_table.h"
#include "common/rules/engine.h"
#include "common/security/private_file.h"

namespace dunlin::rules {

namespace {

constexpr char kStateFile[] = "/alert_states";
constexpr std::uint64_t kStateFileVersion = 2;

// Reads CBOR items, and keeps the first error. All items are zero or empty after an error.
class ItemReader {
 public:
  explicit ItemReader(CborReader& reader) : reader_(reader) {}

  const Result<void>& outcome() const { return outcome_; }
  std::uint64_t count() { return take(reader_.array()); }
  void array_of(std::uint64_t items) {
    if (count() != items && outcome_.ok()) outcome_ = reader_.error(Errc::malformed, "wrong size");
  }
  bool flag() { return take(reader_.boolean()); }
  std::string text() { return std::string(as_text(take(reader_.bytes()))); }
  // The limits keep sums of damaged times from overflowing.
  std::int64_t number() { return std::clamp(take(reader_.integer()), -kLatestUtc, kLatestUtc); }
  std::optional<std::int64_t> optional_number() {
    return skip_null() ? std::nullopt : std::optional(number());
  }
  FieldValues values() {
    FieldValues all;
    for (std::uint64_t left = count(); left > 0 && outcome_.ok(); --left) {
      all.emplace_back();
      if (skip_null()) continue;
      array_of(2);
      const UtcMicros time = number();
      const bool is_real = reader_.peek() == CborReader::Type::real;
      all.back() = TimedValue{time, is_real ? SqlValue(take(reader_.real())) : SqlValue(text())};
    }
    return all;
  }

 private:
  bool skip_null() { return reader_.peek() == CborReader::Type::null && reader_.null().ok(); }
  template <typename Item>
  Item take(const Result<Item>& item) {
    if (!item.ok() && outcome_.ok()) outcome_ = item.error();
    return outcome_.ok() ? *item : Item();
  }

  CborReader& reader_;
  Result<void> outcome_;
};

void write_optional(CborWriter& writer, std::optional<std::int64_t> number) {
  if (number) return writer.integer(*number);
  writer.null();
}

void write_values(CborWriter& writer, const FieldValues& values) {
  writer.array(values.size());
  for (const std::optional<TimedValue>& each : values) {
    if (!each) {
      writer.null();
      continue;
    }
    writer.array(2);
    writer.integer(each->time);
    if (const auto* const number = std::get_if<double>(&each->value)) {
      writer.real(*number);
    } else {
      writer.bytes(as_bytes(std::get<std::string>(each->value)));
    }
  }
}

void write_series(CborWriter& writer, const Series& series, UtcMicros known_until) {
  const AlertState& alert = series.alert;
  const Episode episode = alert.episode.known_until(known_until);
  writer.array(19);
  writer.bytes(as_bytes(state_name(alert.state)));
  writer.bytes(as_bytes(alert.value));
  for (const std::int64_t number :
       {episode.id, episode.count, episode.began, episode.ended, alert.last_ok_at,
        alert.last_met_at, series.first_seen, series.last_seen, series.end_logged})
    writer.integer(number);
  writer.integer(series.lag.count());
  writer.integer(static_cast<std::int64_t>(series.verdict));
  write_optional(writer, series.tested_at);
  write_optional(writer, series.met_since);
  write_optional(writer, series.history_met_since);
  writer.boolean(series.established);
  write_values(writer, series.values);
  writer.array(series.queue.size());
  for (const auto& [time, sample] : series.queue) {
    writer.array(4);
    writer.integer(time);
    write_values(writer, sample.values);
    write_optional(writer, sample.lag ? std::optional(sample.lag->count()) : std::nullopt);
    writer.boolean(sample.history);
  }
}

Series read_series(ItemReader& items) {
  Series series;
  AlertState& alert = series.alert;
  Episode& episode = alert.episode;
  items.array_of(19);
  alert.state = state_from(items.text());
  alert.value = items.text();
  for (std::int64_t* const number :
       {&episode.id, &episode.count, &episode.began, &episode.ended, &alert.last_ok_at,
        &alert.last_met_at, &series.first_seen, &series.last_seen, &series.end_logged})
    *number = items.number();
  series.lag = Duration(items.number());
  series.verdict = static_cast<Verdict>(items.number() & 3);
  series.tested_at = items.optional_number();
  series.met_since = items.optional_number();
  series.history_met_since = items.optional_number();
  series.established = items.flag();
  series.values = items.values();
  for (std::uint64_t left = items.count(); left > 0 && items.outcome().ok(); --left) {
    items.array_of(4);
    const UtcMicros time = items.number();
    Sample& sample = series.queue[time] = {time, items.values()};
    if (const auto lag = items.optional_number()) sample.lag = Duration(*lag);
    sample.history = items.flag();
  }
  series.unreported = episode.count > 0;
  return series;
}

}  // namespace

void Engine::save(CborWriter& writer, UtcMicros known_until) const {
  writer.array(5);
  writer.integer(high_watermark_);
  writer.boolean(seeded_);
  writer.boolean(mixed_);
  writer.bytes(as_bytes(reading_problem_));
  writer.array(2 * series_.size());
  for (const auto& [key, series] : series_) {
    writer.bytes(as_bytes(key));
    write_series(writer, series, known_until);
  }
}

Result<void> Engine::restore(CborReader& reader) {
  ItemReader items(reader);
  Engine restored = *this;
  items.array_of(5);
  restored.high_watermark_ = items.number();
  restored.seeded_ = items.flag();
  restored.mixed_ = items.flag();
  restored.reading_problem_ = items.text();
  for (std::uint64_t left = items.count() / 2; left > 0 && items.outcome().ok(); --left) {
    const std::string key = items.text();
    restored.series_[key] = read_series(items);
  }
  DUNLIN_TRY(items.outcome());
  *this = std::move(restored);
  for (const auto& [key, series] : series_) {
    if (!key.empty()) bytes_ += series_bytes(key);
    if (!series.queue.empty()) with_queue_.insert(key);
    queued_ += series.queue.size();
  }
  return {};
}

Result<SavedStates> read_state_file(const std::string& data_dir) {
  const std::string path = data_dir + kStateFile;
  const FileDescriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (file.get() < 0 && errno == ENOENT) return SavedStates();
  if (file.get() < 0) return os_error(path);
  std::string content;
  char part[4096];
  while (const ssize_t size = ::read(file.get(), part, sizeof part)) {
    if (size < 0) return os_error(path);
    content.append(part, static_cast<std::size_t>(size));
  }
  CborReader reader(as_bytes(content));
  DUNLIN_ASSIGN(const std::uint64_t items, reader.array());
  DUNLIN_ASSIGN(const std::uint64_t version, reader.uint());
  if (version != kStateFileVersion) return {Errc::unsupported, path + " has another version"};
  SavedStates states;
  for (std::uint64_t left = items / 2; left > 0; --left) {
    DUNLIN_ASSIGN(const ByteView key, reader.bytes());
    DUNLIN_ASSIGN(const ByteView state, reader.bytes());
    states[std::string(as_text(key))].assign(state.begin(), state.end());
  }
  DUNLIN_TRY(reader.finish());
  return states;
}

Result<std::size_t> write_state_file(const std::string& data_dir, SavedStates states) {
  Bytes content;
  CborWriter writer(content);
  writer.array(1 + 2 * states.size());
  writer.uint(kStateFileVersion);
  for (auto& [key, state] : states) {
    writer.bytes(as_bytes(key));
    writer.bytes(std::exchange(state, {}));
  }
  DUNLIN_TRY(security::write_private_file(data_dir + kStateFile, as_text(content)));
  return content.size();
}

std::optional<Problem> saving_problem(const Result<void>& saved) {
  if (saved.ok()) return std::nullopt;
  return make_problem("storage_failed",
                      "Dunlin cannot save the state of the rules: " + saved.error().context);
}

}  // namespace dunlin::rules
