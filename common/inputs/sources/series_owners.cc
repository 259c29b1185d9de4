#include "common/inputs/sources/series_owners.h"

#include <algorithm>
#include <bit>
#include <fstream>
#include <iomanip>
#include <sstream>
#include <utility>

#include "common/base/telemetry/log.h"
#include "common/inputs/cleaning/recent_messages.h"
#include "common/inputs/sources/stable_hash.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

constexpr std::size_t kClaimsMax = 4096;  // for each input
constexpr std::ptrdiff_t kRemovedInputsMax = 32;

// Returns a hash of the stream and the tags of a row, whatever their order.
std::uint64_t series_of_row(const StreamSchema& schema, const Rows& rows, std::size_t row) {
  std::uint64_t sum = stable_hash(schema.name);
  for (std::size_t i = 0; i < rows.fields(); ++i) {
    const Cell& cell = rows.cell(row, i);
    if (schema.fields[i].type != FieldType::tag || cell.kind != Cell::Kind::text ||
        cell.text_size == 0)
      continue;
    // A plain sum of FNV hashes would be equal for many pairs of similar tags.
    const std::uint64_t tag = stable_hash(rows.text(cell), stable_hash(schema.fields[i].name));
    sum += tag * (std::rotr(tag, 32) | 1);
  }
  return sum;
}

std::uint64_t displacement_key(std::uint64_t series, std::uint32_t input) {
  return stable_hash("\ninput " + std::to_string(input), series);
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
        claim(known_.back(), displacement_key(stable_hash(input.stream), input.number));
    }
    forget_removed_inputs();
  }
  save();
}

void SeriesOwners::claim(Known& input, std::uint64_t key) {
  if (input.claims >= kClaimsMax) return;
  std::uint32_t& owner = owners_[key];
  if (Known* const former = find(owner)) --former->claims;
  owner = input.number;
  ++input.claims;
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
      claim(input, displacement);
      return true;
    }
    wanted.push_back(key);
  }
  for (const std::uint64_t key : wanted) claim(input, key);
  return false;
}

std::optional<StreamSchema> SeriesOwners::separate(std::uint32_t number, const StreamSchema& schema,
                                                   Rows& rows) {
  if (!rows.complete() || rows.fields() != schema.fields.size()) return std::nullopt;
  const std::lock_guard lock(mutex_);
  Known* const input = find(number);
  if (input == nullptr) return std::nullopt;
  std::vector<bool> displaced(rows.size());
  std::vector<bool> checked;  // the fields that the rows of `series` have had so far
  std::vector<std::uint64_t> keys;
  std::uint64_t series = 0;
  bool any = false;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const std::uint64_t own = series_of_row(schema, rows, row);
    const bool goes_on = std::exchange(series, own) == own && row > 0;
    if (!goes_on) checked.assign(rows.fields(), false);
    keys.clear();
    for (std::size_t i = 0; i < rows.fields(); ++i) {
      if (checked[i] || schema.fields[i].type == FieldType::tag ||
          rows.cell(row, i).kind == Cell::Kind::missing)
        continue;
      checked[i] = true;
      keys.push_back(stable_hash(schema.fields[i].name, series));
    }
    displaced[row] = goes_on && keys.empty() ? bool(displaced[row - 1])
                                             : is_displaced(*input, schema.name, series, keys);
    any = any || displaced[row];
  }
  if (!any) return std::nullopt;

  StreamSchema wider = schema;
  Rows tagged(rows.fields() + 1);
  std::string name = "source";
  while (std::ranges::count(schema.fields, name, &Field::name) > 0) name.insert(0, "input_");
  wider.fields.push_back({name, FieldType::tag});
  for (std::size_t row = 0; row < rows.size(); ++row) {
    tagged.begin_row(rows.time(row));
    for (std::size_t i = 0; i < rows.fields(); ++i) tagged.add_cell(rows, rows.cell(row, i));
    displaced[row] ? tagged.add_text(input->tag) : tagged.add_missing();
    if (!rows.source().empty()) tagged.reached(rows.source(), rows.reached(row));
  }
  rows = std::move(tagged);
  return wider;
}

}  // namespace dunlin::inputs
