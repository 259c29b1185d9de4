#include "common/series/metadata.h"

#include <filesystem>
#include <nlohmann/json.hpp>
#include <span>
#include <tuple>
#include <utility>

#include "common/base/data_files.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/core/log/field_metadata.h"
#include "common/core/log/limits.h"
#include "common/series/corrections/replacements.h"

namespace dunlin::series {

namespace {

// Parses a JSON object whose members are texts. Sorts them by their keys.
std::optional<Tags> text_members_of(std::string_view text) {
  constexpr std::size_t kJsonBytesMax = 8192;
  if (text.size() > kJsonBytesMax) return std::nullopt;
  const nlohmann::json object = parse_json(text);
  if (!object.is_object()) return std::nullopt;
  Tags members;
  for (auto at = object.begin(); at != object.end(); ++at) {
    if (!at->is_string()) return std::nullopt;
    members.emplace_back(at.key(), at->get<std::string>());
  }
  return members;
}

// Reads label, unit, kind, states and position. Returns false if one of them is not valid.
bool read_metadata_cells(const storage::Statement& select, Metadata::Row& row) {
  const auto type = [&](int column) { return sqlite3_column_type(select.raw(), column); };
  const auto has = [&](int column) { return type(column) != SQLITE_NULL; };
  if (has(4) && is_label_text(select.text(4))) row.label = select.text(4);
  if (has(5) && is_label_text(select.text(5), kNameBytesMax)) row.unit = select.text(5);
  if (const auto kind = field_kind_from(select.text(6)); kind.ok() && *kind != FieldKind::unknown)
    row.kind = *kind;
  if (has(7)) row.states = states_from_json(select.text(7));
  if (type(8) == SQLITE_INTEGER && select.integer(8) >= 0) row.position = select.integer(8);
  return (row.label || !has(4)) && (row.unit || !has(5)) && (row.kind || !has(6)) &&
         (row.states || !has(7)) && (row.position || !has(8));
}

// Gives a key the names that a rename leaves. Returns false if some of its series may keep theirs.
bool rename_metadata_key(const Correction& rename, Metadata::Key& key) {
  std::map<std::string, std::string> tags(key.tags.begin(), key.tags.end());
  bool whole = true;
  if (rename.action == Correction::Action::rename_stream) {
    key.stream = rename.new_name;
  } else if (rename.action == Correction::Action::rename_field) {
    if (key.field == rename.old_name) key.field = rename.new_name;
    if (const auto tag = tags.extract(rename.old_name)) tags.emplace(rename.new_name, tag.mapped());
  } else if (rename.action == Correction::Action::rename_tag) {
    whole = rename.nodes.empty() && rename.condition.empty() && !rename.has_time_range();
    for (const auto& [name, values] : rename.tags) {
      if (tags.contains(name) && std::ranges::count(values, tags[name]) == 0) return true;
      whole = whole && tags.contains(name);
      if (values.size() == 1) tags.emplace(name, values[0]);
    }
    bool concerned = false;
    for (const Correction::Assignment& each : rename.set) {
      const Correction::Column* const column = rename.column(each.column);
      if (column == nullptr) continue;
      concerned = concerned || !tag_value(key.tags, column->declared).empty();
      tags[column->declared] = each.value;
    }
    // A tag that the key names as absent stays so.
    std::erase_if(tags, [&key](const auto& tag) {
      return tag.second.empty() && std::ranges::count(key.tags, Tags::value_type(tag)) == 0;
    });
    if (!concerned || tags.size() < key.tags.size()) return true;  // fewer tags would match others
  }
  key.tags.assign(tags.begin(), tags.end());
  return whole;
}

// Returns the keys that a rename turns into `key`. `streams` are the rename's, by their later
// names.
std::vector<Metadata::Key> keys_before(const Correction& rename,
                                       const std::set<std::string>& streams,
                                       const Metadata::Key& key) {
  std::vector<Metadata::Key> keys;
  if (rename.action == Correction::Action::rename_stream) {
    if (key.stream != rename.new_name) return keys;
    for (const std::string& stream : rename.streams) keys.emplace_back(key).stream = stream;
  } else if (!streams.contains(key.stream)) {
    return keys;
  } else if (rename.action == Correction::Action::rename_field) {
    Correction back = rename;
    std::swap(back.old_name, back.new_name);
    rename_metadata_key(back, keys.emplace_back(key));
  } else if (rename.action == Correction::Action::rename_tag) {
    for (const auto& [name, values] : rename.tags) {
      for (const std::string& value : values) {
        Metadata::Key former = key;
        for (auto& tag : former.tags) {
          if (tag.first == name && !value.empty()) tag.second = value;
        }
        Metadata::Key renamed = former;
        rename_metadata_key(rename, renamed);
        if (std::ranges::includes(renamed.tags, key.tags)) keys.push_back(std::move(former));
      }
    }
  }
  std::erase(keys, key);
  return keys;
}

// Takes a key that was written at `time` back through the `earlier` renames that were undone later.
std::set<Metadata::Key> keys_after_undoing(std::span<const Correction> earlier,
                                           const std::map<std::string, UtcMicros>& undone_at,
                                           const Metadata::Key& key, UtcMicros time) {
  constexpr std::size_t kFormerKeysMax = 100;
  std::set<Metadata::Key> keys{key};
  for (std::size_t i = undone_at.empty() ? 0 : earlier.size(); i-- > 0;) {
    const Correction& rename = earlier[i];
    if (!rename.undone || !rename.is_standing() || rename.attaches()) continue;
    const auto undone = undone_at.find(rename.id);
    if (undone == undone_at.end() || undone->second < time) continue;
    std::set<std::string> streams(rename.streams.begin(), rename.streams.end());
    for (const Correction& later : earlier.subspan(i + 1)) {
      if (later.undone || later.action != Correction::Action::rename_stream) continue;
      for (const std::string& stream : later.streams) {
        if (streams.erase(stream) > 0) streams.insert(later.new_name);
      }
    }
    for (const Metadata::Key& each : std::exchange(keys, {})) {
      const std::vector<Metadata::Key> former = keys_before(rename, streams, each);
      if (former.empty()) keys.insert(each);
      if (keys.size() < kFormerKeysMax) keys.insert(former.begin(), former.end());
    }
  }
  return keys;
}

}  // namespace

bool Metadata::Key::operator<(const Key& other) const {
  return std::tie(stream, field, device, tags) <
         std::tie(other.stream, other.field, other.device, other.tags);
}

Result<Metadata> Metadata::read(storage::Connection& db, const std::string& schema) {
  Metadata out;
  DUNLIN_ASSIGN(const std::int64_t exists,
                db.query_integer("SELECT count(*) FROM " + schema +
                                 ".sqlite_schema WHERE name = 'fleet_metadata'"));
  if (exists == 0) return out;
  // A row without a time follows no rename, because SQL may have written it just now.
  DUNLIN_ASSIGN(
      storage::Statement select,
      db.prepare("SELECT stream, field, device, tags, label, unit, kind, states, position,"
                 " iif(typeof(time) = 'integer', time, 1 << 62) FROM " +
                 schema + ".fleet_metadata ORDER BY 10, 1, 2, 3, 4"));
  Corrections corrections;
  Replacements devices;
  std::size_t followed = 0, count = 0;
  std::map<std::string, UtcMicros> undone_at;
  // An edit returns to the former name when a rename is undone. It also stays behind, because the
  // rename may have been a join. There it yields to any other row.
  Metadata behind;
  std::set<Key> returned;
  const auto follow_next = [&] {
    behind.follow(corrections[followed]);
    out.follow(corrections[followed++]);
  };
  DUNLIN_FOR_EACH_ROW(select) {
    if (++count == 1) {
      DUNLIN_ASSIGN(corrections, read_corrections(db, schema));
      DUNLIN_ASSIGN(devices, Replacements::read(db, schema));
      if (!corrections.empty()) {
        DUNLIN_ASSIGN(storage::Statement undo,
                      db.prepare("SELECT details, time FROM " + schema +
                                 ".fleet_corrections WHERE action = 'undo' ORDER BY time"));
        DUNLIN_FOR_EACH_ROW(undo) {
          undone_at[std::string(undo.text(0))] = undo.integer(1);
        }
      }
    }
    while (followed < corrections.size() && corrections[followed].time < select.integer(9))
      follow_next();
    const std::optional<Tags> tags =
        select.text(3).empty() ? Tags() : text_members_of(select.text(3));
    if (!tags || select.text(3) != (tags->empty() ? "" : tags_json(*tags)) || count > kRowsMax) {
      out.invalid_ += 1;
      continue;
    }
    const Key key{std::string(select.text(0)), std::string(select.text(1)),
                  devices.present_name(std::string(select.text(2))), *tags};
    Row row{.stored = key, .hides = out.rows_.contains(key)};
    row.stored.device = select.text(2);
    if (!read_metadata_cells(select, row)) out.invalid_ += 1;
    const std::set<Key> keys =
        keys_after_undoing({corrections.data(), followed}, undone_at, key, select.integer(9));
    if (keys.contains(key) || out.rows_.size() >= 2 * kRowsMax) {
      out.rows_[key] = std::move(row);
      continue;
    }
    row.hides = true;
    for (const Key& former : keys) {
      // put_metadata() deletes the edited row's predecessor if the tags are equal. So such a row
      // that still exists had lost in a join, and now counts again.
      Row& present = out.rows_[former];
      if (present.empty() || present.stored.tags != key.tags || returned.contains(present.stored))
        present = row;
      present.hides = true;
    }
    returned.insert(key);
    behind.rows_[key] = std::move(row);
  }
  while (followed < corrections.size()) follow_next();
  for (const auto& each : behind.rows_) out.rows_.insert(each).first->second.hides = true;
  for (const auto& [key, row] : out.rows_) {
    std::vector<std::string> names;
    for (const auto& tag : key.tags) names.push_back(tag.first);
    out.tag_keys_[{key.stream, key.field}].insert(std::move(names));
  }
  return out;
}

Result<Metadata> Metadata::beside(const std::string& log_path) {
  const std::string path = std::filesystem::path(log_path).replace_filename(kTablesFile);
  if (!storage::database_exists(path)) return Metadata();
  DUNLIN_ASSIGN(storage::Connection db, storage::Connection::open(path, SQLITE_OPEN_READONLY));
  return read(db, "main");
}

SqlValues Metadata::cells_of(const Key& key, const Row& row) {
  const auto cell = [](const auto& member) { return member ? Value(*member) : Value(); };
  return {key.stream,
          key.device,
          key.tags.empty() ? std::string() : tags_json(key.tags),
          key.field,
          cell(row.label),
          cell(row.unit),
          row.kind ? Value(std::string(to_string(*row.kind))) : Value(),
          row.states ? Value(states_json(*row.states)) : Value(),
          cell(row.position)};
}

// Where a rename joins two rows, the one that had the name before wins. An attached history takes
// along only the rows about single series, which the other sensors of its stream need.
void Metadata::follow(const Correction& rename) {
  if (rename.undone || !rename.is_standing()) return;
  if (rename.attaches() && rename.action != Correction::Action::rename_stream) return;
  std::vector<std::pair<Key, Row>> moved;
  for (const std::string& stream : rename.streams) {
    for (auto at = rows_.lower_bound(Key{stream});
         at != rows_.end() && at->first.stream == stream;) {
      Key key = at->first;
      const bool whole = rename_metadata_key(rename, key);
      const bool moves = key != at->first && rows_.size() < 2 * kRowsMax &&
                         !(rename.attaches() && key.tags.empty());
      if (moves) moved.emplace_back(std::move(key), at->second);
      at = moves && whole ? rows_.erase(at) : std::next(at);
    }
  }
  for (auto& [key, row] : moved) {
    Row& present = rows_[key];
    if (present.empty()) present = std::move(row);
    present.hides = true;
  }
}

std::vector<const Metadata::Rows::value_type*> Metadata::rows_of(const std::string& stream,
                                                                 const std::string& field) const {
  std::vector<const Rows::value_type*> found;
  for (auto at = rows_.lower_bound(Key{stream, field});
       at != rows_.end() && at->first.stream == stream && at->first.field == field; ++at)
    found.push_back(&*at);
  return found;
}

Field Metadata::describe(const std::string& stream, const std::string& device, const Tags& tags,
                         const Field& declared) const {
  std::multimap<std::size_t, const Row*> matching;  // the most specific one comes last
  if (const auto known = tag_keys_.find({stream, declared.name}); known != tag_keys_.end()) {
    for (const std::vector<std::string>& names : known->second) {
      Key key{stream, declared.name};
      for (const std::string& name : names) key.tags.emplace_back(name, tag_value(tags, name));
      for (const bool own : {false, true}) {
        if (own) key.device = device;
        if (const auto found = rows_.find(key); found != rows_.end())
          matching.emplace(2 * names.size() + (key.device.empty() ? 0U : 1U), &found->second);
      }
    }
  }
  Field field = declared;
  for (const auto& [rank, row] : matching) {
    if (row->label) field.label = *row->label;
    if (row->unit) field.unit = *row->unit;
    if (row->kind) field.kind = *row->kind;
    if (row->states) field.states = *row->states;
  }
  constexpr std::string_view kDegreeUnits[] = {"deg", "°", "degree", "degrees"};
  if (field.kind == FieldKind::unknown &&
      std::ranges::count(kDegreeUnits, std::string_view(field.unit)) > 0 &&
      !stream.starts_with('@') && names_a_direction(field.name))
    field.kind = FieldKind::direction;
  return field;
}

Metadata::Sensor Metadata::sensor(const std::string& stream, const std::string& device,
                                  const Tags& tags) const {
  const Field said = describe(stream, device, tags, Field());
  return {said.label, said.unit, is_retired(said.states)};
}

std::vector<StateName> Metadata::states_for(bool retired) {
  return {{"retired", retired ? "true" : "false"}};
}

bool Metadata::is_retired(const std::vector<StateName>& states) {
  return states == states_for(true);
}

std::string symbol_of_unit(const std::string& unit) {
  constexpr std::pair<std::string_view, const char*> kSymbols[] = {
      {"Cel", "°C"}, {"%RH", "%"}, {"1", ""}, {"/", ""}, {"By", "B"}, {"m3", "m³"}};
  for (const auto& [name, symbol] : kSymbols) {
    if (name == unit) return symbol;
  }
  return unit;
}

bool names_a_direction(std::string_view field) {
  const std::string name = lower(field) + "_";
  const auto has = [&name](const char* part) { return name.find(part) != name.npos; };
  if (has("temp") || has("nadir") || has("dev") || has("std"))
    return false;  // such as bearing_temp
  return has("dir_") || has("direction") || has("bearing") || has("heading") || has("azimuth");
}

std::string states_json(const std::vector<StateName>& states) {
  Tags members;
  for (const StateName& state : states) members.emplace_back(state.value, state.name);
  return tags_json(members);
}

std::optional<std::vector<StateName>> states_from_json(std::string_view text) {
  const std::optional<Tags> members = text_members_of(text);
  if (!members) return std::nullopt;
  Field field;
  for (const auto& [value, name] : *members) {
    if (name.empty()) return std::nullopt;
    field.states.push_back({value, name});
  }
  if (!check_metadata(field).ok()) return std::nullopt;
  return field.states;
}

}  // namespace dunlin::series
