#include <algorithm>

#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"
#include "common/query/influxql/measurement.h"

namespace dunlin::influxql {

namespace {

// Writes rows of texts as one series, and applies LIMIT and OFFSET.
class Listing {
 public:
  Listing(const Statement& statement, Writer& out, std::string_view name,
          const std::vector<std::string>& columns)
      : statement_(statement), out_(out) {
    out.begin_series(name, {}, columns);
  }

  bool is_full() const {
    return statement_.limit > 0 && seen_ - statement_.offset >= statement_.limit;
  }
  Result<void> add(std::initializer_list<std::string_view> texts) {
    if (is_full() || ++seen_ <= statement_.offset) return {};
    std::vector<Datum> row;
    for (const std::string_view text : texts) row.push_back(Datum::of_text(text));
    return out_.add_row(std::nullopt, row);
  }

 private:
  const Statement& statement_;
  Writer& out_;
  std::int64_t seen_ = 0;
};

// Collects different rows, each a list of keys and values, within the memory of a statement.
class SortedRows {
 public:
  // Returns false if there is no more room.
  bool add(Tags row) {
    std::size_t bytes = 64;
    for (const auto& [key, value] : row) bytes += 64 + key.size() + value.size();
    if (rows_.insert(std::move(row)).second) bytes_ += bytes;
    return bytes_ <= kHeldBytesMax;
  }
  Result<const std::set<Tags>*> rows() const {
    if (bytes_ <= kHeldBytesMax) return &rows_;
    return {Errc::too_large, "the list is too long; select fewer series with WHERE"};
  }

 private:
  std::set<Tags> rows_;
  std::size_t bytes_ = 0;
};

// Returns the values of the tag `_db` in all streams. "" stands for readings without it.
Result<std::set<std::string, std::less<>>> stored_databases(Session& session) {
  constexpr std::size_t kDatabasesMax = 10'000;
  std::set<std::string, std::less<>> names;
  const auto take = [&names](const Measurement&, const SeriesTags& tags) {
    if (!names.contains(tags.value(kDatabaseTag))) names.emplace(tags.value(kDatabaseTag));
    return names.size() <= kDatabasesMax;
  };
  std::deque<Measurement> all;
  std::vector<const Measurement*> with_points;
  for (const auto& [name, stream] : session.context.catalog->streams()) {
    if (is_internal_stream(name)) continue;
    const Measurement& each = all.emplace_back(session, stream, name, std::nullopt, true);
    if (!each.has_points()) names.emplace();
    if (each.has_points()) with_points.push_back(&each);
  }
  DUNLIN_TRY(Measurement::for_all_series(with_points, take));
  if (names.size() > kDatabasesMax) return {Errc::too_large, "there are over 10000 databases"};
  return names;
}

Result<void> show_databases(const Statement& statement, Session& session) {
  DUNLIN_ASSIGN(const auto stored, stored_databases(session));
  std::set<std::string> names;
  for (const std::string& name : stored)
    names.insert(name.empty() ? "dunlin" : name.substr(0, name.find('/')));
  if (session.request.created != nullptr) {
    for (std::string& name : session.request.created->names()) names.insert(std::move(name));
  }
  for (const query::RetentionRule& rule : session.request.policies->rules) {
    if (!rule.policy.empty()) names.insert(rule.database.substr(0, rule.database.find('/')));
  }
  // Every name works, and clients check that theirs is in the list.
  if (!session.request.database.empty()) names.insert(session.request.database);
  if (names.empty()) names.insert("dunlin");
  Listing list(statement, session.out, "databases", {"name"});
  for (const std::string& name : names) DUNLIN_TRY(list.add({name}));
  return {};
}

Result<void> show_policies(const Statement& statement, Session& session) {
  DUNLIN_ASSIGN(const std::string database, database_of(statement, session));
  const query::RetentionRules& rules = *session.request.policies;
  DUNLIN_ASSIGN(auto tags, stored_databases(session));
  tags.insert(database);
  for (const query::RetentionRule& rule : rules.rules) tags.insert(rule.database);
  const std::string columns[] = {"name", "duration", "shardGroupDuration", "replicaN", "default"};
  session.out.begin_series("", {}, columns);
  for (const std::string& tag : tags) {
    if (tag != database && !tag.starts_with(database + "/")) continue;
    const std::int64_t seconds = rules.keep("*", tag, kSamplesTrack).raw / std::chrono::seconds(1);
    const std::string policy = rules.policy_of(tag);
    const std::string duration = seconds == 0 ? "0s"
                                              : std::to_string(seconds / 3600) + "h" +
                                                    std::to_string(seconds / 60 % 60) + "m" +
                                                    std::to_string(seconds % 60) + "s";
    const Datum row[] = {Datum::of_text(policy), Datum::of_text(duration),
                         Datum::of_text("168h0m0s"), Datum::of_integer(1),
                         Datum::of_boolean(tag == rules.tag_of(database))};
    DUNLIN_TRY(session.out.add_row(std::nullopt, row));
  }
  return {};
}

Result<void> show_all_measurements(const std::vector<Measurement>& all, Listing& list) {
  std::vector<const Measurement*> doubtful;
  for (const Measurement& each : all) {
    if (each.has_points() || each.has_deletions()) doubtful.push_back(&each);
  }
  std::set<const Measurement*> empty(doubtful.begin(), doubtful.end());
  DUNLIN_TRY(Measurement::for_all_series(doubtful, [&empty](const Measurement& each, const auto&) {
    empty.erase(&each);
    return false;
  }));
  for (const Measurement& each : all) {
    if (!empty.contains(&each)) DUNLIN_TRY(list.add({each.name()}));
  }
  return {};
}

Result<void> show_measurement(const Measurement& measurement, const Where& where, Listing& list) {
  bool found = false;
  DUNLIN_TRY(measurement.for_each_series(where, [&found](const auto&, const auto&) {
    found = true;
    return false;
  }));
  return found ? list.add({measurement.name()}) : Result<void>();
}

// Escapes a part of a series' key as the line protocol does.
std::string escaped(std::string_view text, std::string_view special) {
  std::string out;
  for (const char c : text) {
    if (special.find(c) != special.npos) out += '\\';
    out += c;
  }
  return out;
}

Result<void> show_series(const Measurement& measurement, const Where& where, Listing& list) {
  DUNLIN_ASSIGN(const bool with_device, measurement.shows_device());
  SortedRows found;
  DUNLIN_TRY(measurement.for_each_series(where, [&](const auto&, const SeriesTags& tags) {
    Tags row;
    for (const SeriesTags::Pair& pair : tags.pairs()) {
      const bool hidden = &pair == &tags.pairs().back() && !with_device;
      if (!hidden && pair.first != kDatabaseTag) row.emplace_back(pair);
    }
    std::ranges::sort(row);
    return found.add(std::move(row));
  }));
  DUNLIN_ASSIGN(const std::set<Tags>* const rows, found.rows());
  for (const Tags& tags : *rows) {
    std::string text = escaped(measurement.name(), ", ");
    for (const auto& [key, value] : tags)
      text += "," + escaped(key, ",= ") + "=" + escaped(value, ",= ");
    DUNLIN_TRY(list.add({text}));
  }
  return {};
}

Result<void> show_tag_values(const Statement& statement, Session& session,
                             const Measurement& measurement, const Where& where) {
  const auto is_wanted = [&](std::string_view key) {
    const bool named = statement.key_pattern != nullptr
                           ? statement.key_pattern->matches(key, session.expired)
                           : std::ranges::count(statement.keys, key) > 0;
    return named != statement.other_keys && key != kDatabaseTag;
  };
  std::vector<std::string> keys;
  for (const query::Catalog::Column& column : measurement.stream().columns) {
    if (column.is_tag && is_wanted(column.name)) keys.push_back(column.name);
  }
  if (is_wanted(measurement.device_key())) {
    const bool by_name = statement.key_pattern == nullptr && !statement.other_keys;
    DUNLIN_ASSIGN(const bool with_device, by_name ? true : measurement.shows_device());
    if (with_device) keys.push_back(measurement.device_key());
  }
  if (keys.empty()) return {};
  SortedRows found;
  DUNLIN_TRY(measurement.for_each_series(where, [&](const auto&, const SeriesTags& tags) {
    return std::ranges::all_of(keys, [&](const std::string& key) {
      return tags.value(key).empty() || found.add({{key, std::string(tags.value(key))}});
    });
  }));
  DUNLIN_ASSIGN(const std::set<Tags>* const rows, found.rows());
  Listing list(statement, session.out, measurement.name(), {"key", "value"});
  for (const Tags& row : *rows) DUNLIN_TRY(list.add({row[0].first, row[0].second}));
  return {};
}

Result<void> show_keys(const Statement& statement, Session& session, const Measurement& measurement,
                       const Where& where) {
  if (statement.kind == Statement::Kind::show_tag_keys) {
    DUNLIN_ASSIGN(const std::set<std::string> keys, measurement.tag_keys(where));
    Listing list(statement, session.out, measurement.name(), {"tagKey"});
    for (const std::string& key : keys) DUNLIN_TRY(list.add({key}));
    return {};
  }
  constexpr const char* kTypeNames[] = {"", "boolean", "string", "integer", "float"};
  DUNLIN_ASSIGN(const auto keys, measurement.field_keys());
  Listing list(statement, session.out, measurement.name(), {"fieldKey", "fieldType"});
  for (const auto& [key, type] : keys)
    DUNLIN_TRY(list.add({key, kTypeNames[static_cast<std::size_t>(type)]}));
  return {};
}

}  // namespace

Result<void> run_show(const Statement& statement, Session& session) {
  using Kind = Statement::Kind;
  if (statement.kind == Kind::show_databases) return show_databases(statement, session);
  if (statement.kind == Kind::show_policies) return show_policies(statement, session);
  DUNLIN_ASSIGN(const Where where, split_condition(statement, session.request.now));
  DUNLIN_ASSIGN(const std::vector<Measurement> all, Measurement::find(statement, session));
  if (statement.kind == Kind::show_measurements || statement.kind == Kind::show_series) {
    const bool of_series = statement.kind == Kind::show_series;
    Listing list(statement, session.out, of_series ? "" : "measurements",
                 {of_series ? "key" : "name"});
    if (!of_series && !where.rest && where.range.is_open()) return show_all_measurements(all, list);
    for (std::size_t i = 0; i < all.size() && !list.is_full(); ++i)
      DUNLIN_TRY((of_series ? show_series : show_measurement)(all[i], where, list));
    return {};
  }
  const auto show = statement.kind == Kind::show_tag_values ? show_tag_values : show_keys;
  for (const Measurement& measurement : all)
    DUNLIN_TRY(show(statement, session, measurement, where));
  return {};
}

}  // namespace dunlin::influxql
