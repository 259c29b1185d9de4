#include "common/inputs/sources/series_owners.h"

#include <algorithm>
#include <bit>
#include <chrono>
#include <fstream>
#include <iomanip>
#include <sstream>
#include <utility>

#include "common/base/telemetry/log.h"
#include "common/core/log/points.h"
#include "common/formats/text.h"
#include "common/ingest/streams.h"
#include "common/inputs/cleaning/recent_messages.h"
#include "common/inputs/sampling/row_hashes.h"
#include "common/inputs/sources/stable_hash.h"
#include "common/rules/detector.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

constexpr std::size_t kClaimsMax = 4096;  // for each input
constexpr std::size_t kSettledMax = 4096;
constexpr std::ptrdiff_t kRemovedInputsMax = 32;
constexpr std::size_t kSensorTagsMax = 8;  // is_other_sensor() tries all their subsets
constexpr Duration kTokenLeadMax = std::chrono::minutes(1);
constexpr std::chrono::seconds kRecognisedWithin{5};

// Returns what a cell adds to the hash of its series.
std::uint64_t tag_share(const Field& field, const Rows& rows, const Cell& cell) {
  if (field.type != FieldType::tag || cell.kind != Cell::Kind::text || cell.text_size == 0)
    return 0;
  // A plain sum of FNV hashes would be equal for many pairs of similar tags.
  const std::uint64_t tag = stable_hash(rows.text(cell), stable_hash(field.name));
  return tag * (std::rotr(tag, 32) | 1);
}

// Returns a hash of the stream and the tags of a row, whatever their order.
std::uint64_t series_of_row(const StreamSchema& schema, const Rows& rows, std::size_t row) {
  std::uint64_t sum = stable_hash(schema.name);
  for (std::size_t i = 0; i < rows.fields(); ++i)
    sum += tag_share(schema.fields[i], rows, rows.cell(row, i));
  return sum;
}

std::uint64_t displacement_key(std::uint64_t series, std::uint32_t input) {
  return stable_hash("\ninput " + std::to_string(input), series);
}

// Rules take all spellings of a detector for one field.
std::uint64_t field_claim(const Field& field, std::uint64_t series) {
  const std::string_view detector = rules::detector_field(field.name);
  return stable_hash(detector.empty() ? field.name : detector, series);
}
// No name of a field has a line end, so these keys differ from those of fields.
std::uint64_t stream_claim(std::string_view stream) {
  return stable_hash("\nstream", stable_hash(stream));
}
std::uint64_t series_claim(std::uint64_t series) {
  return stable_hash("\nseries", series);
}
std::uint64_t tag_claim(const StreamSchema& schema, const Field& tag) {
  return stable_hash("\ntag", stable_hash(tag.name, stable_hash(schema.name)));
}
// `subject` is STREAM.FIELD, as a rule names it.
std::uint64_t subject_claim(std::string_view subject) {
  return stable_hash("\nsubject", stable_hash(subject));
}
std::uint64_t delivery_claim(std::uint32_t input) {
  return stable_hash("\ndelivered " + std::to_string(input));
}

Error refusal_of_token(const StreamSchema& schema, const std::string& input) {
  return {Errc::invalid_argument,
          "this reading of " + excerpt(schema.name) + " could pass for one of the input " + input +
              ", so a token may not write it; use another stream, or set join_sources = true in "
              "that input",
          kSensorOfInput};
}

}  // namespace

void SeriesOwners::open(const std::string& data_dir) {
  const std::string path = data_dir.empty() ? "" : data_dir + "/series_owners";
  if (std::exchange(path_, path) == path) return;
  known_.clear();
  owners_.clear();
  std::ifstream file(path);
  for (Known each; file >> each.number >> std::quoted(each.id) >> std::quoted(each.tag) >>
                   each.address >> each.contents >> each.claims;) {
    known_.push_back(each);
    std::uint64_t key = 0;
    for (std::size_t i = 0; i < each.claims && file >> key; ++i) owners_[key] = each.number;
  }
}

void SeriesOwners::save() {
  const std::lock_guard lock(mutex_);
  if (path_.empty() || !std::exchange(changed_, false)) return;
  std::ostringstream text;
  for (const Known& each : known_) {
    std::string keys;
    std::size_t count = 0;
    for (const auto& [key, owner] : owners_) {
      if (owner != each.number) continue;
      keys += ' ' + std::to_string(key);
      ++count;
    }
    text << each.number << ' ' << std::quoted(each.id) << ' ' << std::quoted(each.tag) << ' '
         << each.address << ' ' << each.contents << ' ' << count << keys << '\n';
  }
  const Result<void> saved = security::write_private_file(path_, text.str());
  if (!saved.ok()) telemetry::warn("inputs_not_stored", {{"error", saved.error().message()}});
}

SeriesOwners::Known* SeriesOwners::find(std::uint32_t number) {
  const auto found = std::ranges::find(known_, number, &Known::number);
  return found == known_.end() ? nullptr : &*found;
}

// Pairs inputs with known ones, by the strongest likeness first.
void SeriesOwners::match(std::vector<ConfiguredInput>& all) {
  enum class By : std::uint8_t { contents, id_and_address, own_id, address, default_id };
  for (const By by : {By::contents, By::id_and_address, By::own_id, By::address, By::default_id}) {
    for (ConfiguredInput& input : all) {
      if (input.number != 0) continue;
      const std::uint64_t address = short_hash(input.address);
      const std::uint64_t contents = short_hash(input.contents);
      const auto found = std::ranges::find_if(known_, [&](const Known& each) {
        if (!each.type.empty()) return false;
        if (by == By::contents) return each.contents == contents;
        if (by == By::address) return each.address == address;
        if (each.id != input.id) return false;
        return by == By::id_and_address ? each.address == address
                                        : by == By::default_id || input.has_own_id;
      });
      if (found == known_.end()) continue;
      input.number = found->number;
      found->type = input.type;
      if (input.address.empty()) continue;  // its settings are wrong for now
      changed_ = changed_ || found->contents != contents;
      found->id = input.id;
      found->address = address;
      found->contents = contents;
    }
  }
}

void SeriesOwners::add(ConfiguredInput& input) {
  std::string tag = input.id;
  for (int n = 2; std::ranges::count(known_, tag, &Known::tag) > 0; ++n)
    tag = input.id + "-" + std::to_string(n);
  input.number = known_.empty() ? 1 : known_.back().number + 1;
  known_.push_back({input.number, input.id, tag, short_hash(input.address),
                    short_hash(input.contents), input.type});
  changed_ = true;
}

void SeriesOwners::forget_removed_inputs() {
  const auto is_removed = [](const Known& each) { return each.type.empty(); };
  while (std::ranges::count_if(known_, is_removed) > kRemovedInputsMax) {
    const auto oldest = std::ranges::find_if(known_, is_removed);
    std::erase_if(owners_, [&](const auto& each) { return each.second == oldest->number; });
    known_.erase(oldest);
  }
}

void SeriesOwners::recognise(std::vector<ConfiguredInput>& all, const std::string& data_dir,
                             const std::function<bool(const ConfiguredInput&)>& has_delivered) {
  {
    const std::lock_guard lock(mutex_);
    open(data_dir);
    for (Known& each : known_) each.type.clear();
    for (ConfiguredInput& input : all) input.number = 0;
    match(all);
    for (ConfiguredInput& input : all) {
      if (input.number != 0 || input.address.empty()) continue;
      add(input);
      // Otherwise a race would choose the owner, and devices with the same inputs would differ.
      if (input.may_mix && !has_delivered(input))
        claim(displacement_key(stable_hash(input.stream), input.number), known_.back());
    }
    for (Known& each : known_) each.guarded = !each.type.empty();
    for (const ConfiguredInput& input : all) {
      Known* const known = find(input.number);
      if (known == nullptr || input.address.empty()) continue;
      known->guarded = !input.joins_sources;
      // Under the last release, an input may have had sensors that we do not know.
      known->awaits_tagged = input.tags_sensors && (!has_delivered(input) ||
                                                    owners_.contains(delivery_claim(input.number)));
      known->streams = input.input ? input.input->known_streams() : std::vector<std::string>();
      known->names_streams = known->streams.empty() && input.stream == input.type;
      if (known->streams.empty()) known->streams = {input.stream};
    }
    forget_removed_inputs();
    settled_.clear();
    ready_ = true;
  }
  became_ready_.notify_all();
  save();
}

void SeriesOwners::claim(std::uint64_t key, Known& input, std::size_t spare) {
  if (input.claims >= kClaimsMax + spare) return;
  std::uint32_t& owner = owners_[key];
  if (Known* const former = find(owner)) --former->claims;
  owner = input.number;
  ++input.claims;
  ++claims_;
  settled_.clear();
  changed_ = true;
}

bool SeriesOwners::is_displaced(Known& input, const std::string& stream, std::uint64_t series,
                                const std::vector<std::uint64_t>& keys) {
  const std::uint64_t displacement = displacement_key(series, input.number);
  if (owners_.contains(displacement)) return true;
  std::vector<std::uint64_t> wanted;
  for (const std::uint64_t key : keys) {
    const auto found = owners_.find(key);
    if (found != owners_.end() && found->second == input.number) continue;
    const Known* const owner = found == owners_.end() ? nullptr : find(found->second);
    // An input continues the series of a removed one, unless nobody has named their stream.
    if (owner != nullptr && (!owner->type.empty() || stream == input.type)) {
      claim(displacement, input);
      return true;
    }
    wanted.push_back(key);
  }
  for (const std::uint64_t key : wanted) claim(key, input);
  return false;
}

std::optional<StreamSchema> SeriesOwners::separate(std::uint32_t number, const StreamSchema& schema,
                                                   Rows& rows) {
  if (!rows.complete() || rows.fields() != schema.fields.size()) return std::nullopt;
  const std::lock_guard lock(mutex_);
  Known* const input = find(number);
  if (input == nullptr) return std::nullopt;
  const std::uint64_t claims_before = claims_;
  const std::vector<OpenRow> unsettled = displace(*input, schema, rows);
  std::optional<StreamSchema> wider;
  if (std::ranges::any_of(unsettled, &OpenRow::displaced)) {
    std::string name = "source";
    while (std::ranges::count(schema.fields, name, &Field::name) > 0) name.insert(0, "input_");
    wider.emplace(schema).fields.push_back({name, FieldType::tag});
    widen(rows, rows.fields() + 1);
    for (const OpenRow& each : unsettled) {
      if (each.displaced) add_tag(rows, each.row, rows.fields() - 1, name_hash(name), input->tag);
    }
  }
  guard_rows(*input, wider ? *wider : schema, rows, unsettled);
  if (claims_ != claims_before) return wider;
  // A full set stays as it is. If it began anew, a cycle of many series would never find one.
  for (const OpenRow& each : unsettled) {
    if (!each.displaced && settled_.size() < kSettledMax) settled_[each.hash] = true;
  }
  return wider;
}

std::vector<SeriesOwners::OpenRow> SeriesOwners::displace(Known& input, const StreamSchema& schema,
                                                          const Rows& rows) {
  const RowHashes hashes(schema, rows);
  std::vector<OpenRow> unsettled;
  std::vector<bool> checked;  // the fields that the rows of `series` have had so far
  std::vector<std::uint64_t> keys;
  std::uint64_t series = 0;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const std::uint64_t hash = hashes.series_and_fields(row) + input.number;
    if (settled_.find(hash) != nullptr) continue;
    const std::uint64_t own = series_of_row(schema, rows, row);
    const bool goes_on =
        std::exchange(series, own) == own && !unsettled.empty() && unsettled.back().row + 1 == row;
    if (!goes_on) checked.assign(rows.fields(), false);
    keys.clear();
    for (std::size_t i = 0; i < rows.fields(); ++i) {
      if (checked[i] || schema.fields[i].type == FieldType::tag ||
          rows.cell(row, i).kind == Cell::Kind::missing)
        continue;
      checked[i] = true;
      keys.push_back(field_claim(schema.fields[i], series));
    }
    const bool displaced = goes_on && keys.empty() ? unsettled.back().displaced
                                                   : is_displaced(input, schema.name, series, keys);
    unsettled.push_back({row, hash, displaced});
  }
  return unsettled;
}

SeriesOwners::Known* SeriesOwners::guard_of(std::uint64_t key) {
  const auto found = owners_.find(key);
  Known* const owner = found == owners_.end() ? nullptr : find(found->second);
  return owner != nullptr && owner->guarded ? owner : nullptr;
}

void SeriesOwners::guard(Known& input, std::uint64_t key, std::size_t spare) {
  if (guard_of(key) == nullptr) claim(key, input, spare);
}

void SeriesOwners::guard_rows(Known& input, const StreamSchema& schema, const Rows& rows,
                              const std::vector<OpenRow>& unsettled) {
  if (!input.guarded || rows.empty()) return;
  guard(input, stream_claim(schema.name), kClaimsMax);
  guard(input, delivery_claim(input.number));
  for (const Field& field : schema.fields) {
    guard(input, field.type == FieldType::tag ? tag_claim(schema, field)
                                              : subject_claim(schema.name + "." + field.name));
  }
  if (input.claims >= kClaimsMax) return;  // no series below could be claimed
  std::uint64_t last = 0;
  for (const OpenRow& each : unsettled) {
    const std::size_t row = each.row;
    const std::uint64_t series = series_of_row(schema, rows, row);
    if (std::exchange(last, series) == series) continue;
    guard(input, series_claim(series));
    // displace() has claimed no field of a series with the tag `source`.
    for (std::size_t i = 0; i < rows.fields(); ++i) {
      if (schema.fields[i].type != FieldType::tag && rows.cell(row, i).kind != Cell::Kind::missing)
        guard(input, field_claim(schema.fields[i], series));
    }
  }
}

// Also knows the streams that have yet to get their first reading.
SeriesOwners::Known* SeriesOwners::guard_of_stream(const std::string& stream) {
  if (Known* const owner = guard_of(stream_claim(stream))) return owner;
  const auto found = std::ranges::find_if(known_, [&](const Known& each) {
    return each.guarded && std::ranges::count(each.streams, stream) > 0 &&
           !(each.names_streams && owners_.contains(delivery_claim(each.number)));
  });
  return found == known_.end() ? nullptr : &*found;
}

// To a rule, the field b.c of the stream a has the same name as the field c of the stream a.b.
const SeriesOwners::Known* SeriesOwners::guard_of_namesake(const StreamSchema& schema) {
  if (guard_of(stream_claim(schema.name)) != nullptr) return nullptr;
  if (const Known* const owner = guard_of(subject_claim(schema.name))) return owner;
  for (const Field& field : schema.fields) {
    const std::string subject = schema.name + "." + field.name;
    for (const std::uint64_t key : {subject_claim(subject), stream_claim(subject)}) {
      if (const Known* const owner = guard_of(key)) return owner;
    }
  }
  return nullptr;
}

const SeriesOwners::Known* SeriesOwners::guard_of_field(const StreamSchema& schema,
                                                        const Rows& rows, std::size_t row) {
  const std::uint64_t series = series_of_row(schema, rows, row);
  for (std::size_t i = 0; i < rows.fields(); ++i) {
    if (rows.cell(row, i).kind == Cell::Kind::missing) continue;
    if (const Known* const owner = guard_of(field_claim(schema.fields[i], series))) return owner;
  }
  return nullptr;
}

// Further tags make no other sensor, because selectors, formulas and GROUP BY ignore them.
bool SeriesOwners::is_other_sensor(const TokenWrite& write, std::size_t row) {
  // The value would wait in the rules for a sensor that the input has not heard yet.
  if (write.rows.time(row) > write.now + kTokenLeadMax.count()) return false;
  bool has_tag = false;
  std::vector<std::uint64_t> subsets{stable_hash(write.schema.name)};
  for (std::size_t i = 0; i < write.rows.fields(); ++i) {
    const Field& field = write.schema.fields[i];
    const std::uint64_t share = tag_share(field, write.rows, write.rows.cell(row, i));
    if (share == 0) continue;
    has_tag = has_tag || field.name != kDatabaseTag;
    if (guard_of(subject_claim(write.schema.name + "." + field.name)) != nullptr) return false;
    if (guard_of(tag_claim(write.schema, field)) == nullptr) continue;
    if (subsets.size() >= 1U << kSensorTagsMax) return false;
    for (std::size_t n = subsets.size(), at = 0; at < n; ++at)
      subsets.push_back(subsets[at] + share);
  }
  if (!has_tag && guard_of(stream_claim(write.schema.name)) == nullptr) return false;
  return std::ranges::none_of(
      subsets, [&](std::uint64_t series) { return guard_of(series_claim(series)) != nullptr; });
}

// Saves at once, because the log cannot tell whether a token's readings came before the input.
void SeriesOwners::note_newcomer(const std::string& stream, std::uint64_t key) {
  {
    const std::lock_guard lock(mutex_);
    if (Known* const input = guard_of_stream(stream)) claim(key, *input, kClaimsMax);
  }
  save();
}

Result<void> SeriesOwners::admit(const TokenWrite& write,
                                 const std::function<Result<bool>()>& has_written) {
  const StreamSchema& schema = write.schema;
  if (!write.rows.complete() || write.rows.fields() != schema.fields.size())
    return {};  // the log refuses them
  const auto would_wait = [] { return Error{Errc::backpressure, "the inputs are busy", "busy"}; };
  std::unique_lock lock(mutex_, std::defer_lock);
  if (write.waits) lock.lock();
  if (!write.waits && !(lock.try_lock() && ready_)) return would_wait();
  if (!became_ready_.wait_for(lock, kRecognisedWithin, [this] { return ready_; }))
    return Error{Errc::backpressure, "the inputs have not started yet; try again", "busy"};
  if (std::ranges::none_of(known_, &Known::guarded)) return {};
  if (const Known* const owner = guard_of_namesake(schema))
    return refusal_of_token(schema, owner->id);
  if (guard_of_stream(schema.name) == nullptr) return {};

  // A token that had the stream before the input guarded it may go on, except in the input's
  // fields.
  const std::uint64_t newcomer = stable_hash("\ntoken " + write.token, stable_hash(schema.name));
  bool was_first = false;
  if (!owners_.contains(newcomer)) {
    if (!write.waits) return would_wait();
    lock.unlock();
    DUNLIN_ASSIGN(was_first, has_written());
    if (!was_first) note_newcomer(schema.name, newcomer);
    lock.lock();
    was_first = was_first && !owners_.contains(newcomer);  // another request may have just begun
  }
  const Known* const input = guard_of_stream(schema.name);
  if (input == nullptr) return {};
  const bool has_sensors = guard_of(stream_claim(schema.name)) != nullptr;
  const bool is_open = has_sensors ? input->claims < kClaimsMax : input->awaits_tagged;
  for (std::size_t row = 0; row < write.rows.size(); ++row) {
    if (const Known* const owner = guard_of_field(schema, write.rows, row))
      return refusal_of_token(schema, owner->id);
    if (!was_first && !(is_open && is_other_sensor(write, row)))
      return refusal_of_token(schema, input->id);
  }
  return {};
}

}  // namespace dunlin::inputs
