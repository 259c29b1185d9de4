#include <algorithm>

#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"
#include "gateway/influxql/measurement.h"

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
  const auto take = [&names](const Measurement&, const auto&, const SeriesTags& tags) {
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
  const bool limited = session.context.catalog->scope().is_limited();
  if (session.request.created != nullptr && !limited) {
    for (std::string& name : session.request.created->names(session.request.client))
      names.insert(std::move(name));
  }
  for (const series::RetentionRule& rule : session.request.policies->rules) {
    if (!rule.policy.empty() && !limited)
      names.insert(rule.database.substr(0, rule.database.find('/')));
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
  DUNLIN_ASSIGN(auto tags, stored_databases(session));
  series::RetentionRules rules = *session.request.policies;
  if (session.context.catalog->scope().is_limited()) {
    std::erase_if(rules.rules, [&tags](const series::RetentionRule& rule) {
      return !rule.database.empty() && !tags.contains(rule.database);
    });
  }
  tags.insert(database);
  for (const series::RetentionRule& rule : rules.rules) tags.insert(rule.database);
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
  DUNLIN_TRY(
      Measurement::for_all_series(doubtful, [&empty](const Measurement& each, const auto&...) {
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

// Returns the sorted tags that SHOW gives a series.
Tags visible_tags(const SeriesTags& tags, bool with_device) {
  Tags visible;
  for (const SeriesTags::Pair& pair : tags.pairs()) {
    const bool hidden = &pair == &tags.pairs().back() && !with_device;
    if (!hidden && pair.first != kDatabaseTag) visible.emplace_back(pair);
  }
  std::ranges::sort(visible);
  return visible;
}

std::string series_key(const Measurement& measurement, const Tags& tags) {
  std::string text = escaped(measurement.name(), ", ");
  for (const auto& [key, value] : tags)
    text += "," + escaped(key, ",= ") + "=" + escaped(value, ",= ");
  return text;
}

Result<void> show_series(const Measurement& measurement, const Where& where, Listing& list) {
  DUNLIN_ASSIGN(const bool with_device, measurement.shows_device());
  SortedRows found;
  DUNLIN_TRY(measurement.for_each_series(where, [&](const auto&, const SeriesTags& tags) {
    return found.add(visible_tags(tags, with_device));
  }));
  DUNLIN_ASSIGN(const std::set<Tags>* const rows, found.rows());
  for (const Tags& tags : *rows) DUNLIN_TRY(list.add({series_key(measurement, tags)}));
  return {};
}

// Returns the tags that WITH KEY selects.
Result<std::vector<std::string>> selected_keys(const Statement& statement, Session& session,
                                               const Measurement& measurement) {
  const auto is_wanted = [&](std::string_view key) {
    const bool named = statement.key_pattern != nullptr
                           ? statement.key_pattern->matches(key, session.expired)
                           : std::ranges::count(statement.keys, key) > 0;
    return named != statement.other_keys && key != kDatabaseTag;
  };
  std::vector<std::string> keys;
  for (const series::Catalog::Column& column : measurement.stream().columns) {
    if (column.name == "device" && measurement.device_key() == "device") continue;
    if (column.is_tag && is_wanted(column.name)) keys.push_back(column.name);
  }
  const bool by_name = statement.key_pattern == nullptr && !statement.other_keys;
  for (const std::string_view key : {kDeviceTag, kLabelTag}) {
    if (by_name && is_wanted(key)) keys.emplace_back(key);
  }
  if (is_wanted(measurement.device_key())) {
    DUNLIN_ASSIGN(const bool with_device, by_name ? true : measurement.shows_device());
    if (with_device) keys.push_back(measurement.device_key());
  }
  return keys;
}

Result<void> show_tag_values(const Statement& statement, Session& session,
                             const Measurement& measurement, const Where& where) {
  DUNLIN_ASSIGN(const auto keys, selected_keys(statement, session, measurement));
  if (keys.empty()) return {};
  SortedRows found;
  DUNLIN_TRY(measurement.for_each_series(where, [&](const auto& series, const SeriesTags& tags) {
    return std::ranges::all_of(keys, [&](const std::string& key) {
      const auto add = [&](std::string_view value) {
        return found.add({{key, std::string(value)}});
      };
      if (tags.value(key).empty()) return true;
      if (key != kLabelTag) return add(tags.value(key));
      return std::ranges::all_of(measurement.labels().by_node.at(std::string(series.node)), add);
    });
  }));
  DUNLIN_ASSIGN(const std::set<Tags>* const rows, found.rows());
  Listing list(statement, session.out, measurement.name(), {"key", "value"});
  for (const Tags& row : *rows) DUNLIN_TRY(list.add({row[0].first, row[0].second}));
  return {};
}

Result<void> show_tag_keys(const Statement& statement, Session& session,
                           const Measurement& measurement, const Where& where) {
  DUNLIN_ASSIGN(const std::set<std::string> keys, measurement.tag_keys(where));
  Listing list(statement, session.out, measurement.name(), {"tagKey"});
  for (const std::string& key : keys) DUNLIN_TRY(list.add({key}));
  return {};
}

using FieldKeys = std::map<std::string, Type>;

// Finding the newest values costs readings times columns, which is too much for wider streams.
constexpr std::size_t kNarrowColumnsMax = 128;

// Finds the fields of measurements of points. All databases share the schema, so the newest values
// must tell which fields one of them has.
class FieldSearch {
 public:
  explicit FieldSearch(Session& session) : session_(session) {}

  // Both arguments must outlive run(), which fills `out`.
  void add(const Measurement& measurement, FieldKeys& out) {
    const std::vector<series::Catalog::Column>& columns = measurement.stream().columns;
    Slots& slots =
        wanted_.emplace_back(Wanted{&measurement, &out, {{&measurement.stream(), {}}}}).slots;
    for (std::size_t i = 0; i < columns.size(); ++i) {
      if (columns[i].is_field && columns[i].name != kNanosField) slots.fields.columns.push_back(i);
    }
    // Words decide the type only if there are no numbers.
    for (const std::size_t column : std::vector(slots.fields.columns)) {
      if (!columns[column].has_numbers) continue;
      slots.fields.stored.insert(slots.fields.columns.size());
      slots.fields.columns.push_back(column);
    }
    const auto one_group = [](const series::SeriesName&, const SeriesTags&) {
      return std::string();
    };
    cursors_.emplace_back(
        session_.context, measurement.request({}, nullptr, slots, one_group), slots.fields,
        series::SeriesCursor::Hints{.order = series::SeriesCursor::Order::latest, .joined = true});
  }

  // Reads the head once for all measurements.
  Result<void> run() {
    const series::ReadSet asked = session_.context.read_set;
    DUNLIN_TRY(series::SeriesCursor::read_together(cursors_));
    for (const Wanted& each : wanted_) {
      DUNLIN_TRY(session_.check_time());
      series::SeriesCursor& cursor = cursors_.front();
      DUNLIN_ASSIGN(const bool found, cursor.next_group());
      session_.context.read_set = asked;
      if (found) each.take(cursor.latest(*cursor.group().front()));
      cursors_.pop_front();
    }
    return {};
  }

 private:
  struct Wanted {
    const Measurement* measurement;
    FieldKeys* out;
    Slots slots;

    void take(std::span<const series::NearValue> newest) const {
      for (std::size_t i = 0; i < newest.size(); ++i) {
        if (!newest[i].exists()) continue;
        const std::size_t column = slots.fields.columns[i];
        // Rollups lack only the values of texts.
        const Datum value = measurement->datum_of(newest[i].value, column);
        out->emplace(written_field_name(measurement->stream().columns[column].name),
                     value.is_null() ? Type::text : value.kind);
      }
    }
  };

  Session& session_;
  std::deque<Wanted> wanted_;
  std::deque<series::SeriesCursor> cursors_;
};

// Calls `take` with the fields of each measurement, in their order.
Result<void> for_all_field_keys(
    const std::vector<Measurement>& all, Session& session,
    const std::function<Result<void>(const Measurement&, const FieldKeys&)>& take) {
  constexpr std::size_t kFewMeasurements = 32, kPageColumnsMax = 16'384;
  for (std::size_t begin = 0, end = 0; begin < all.size();) {
    std::deque<FieldKeys> page;
    FieldSearch search(session);
    for (std::size_t columns = 0; end < all.size() && columns < kPageColumnsMax; ++end) {
      const Measurement& each = all[end];
      FieldKeys& keys = page.emplace_back();
      columns += each.stream().columns.size();
      if (all.size() > kFewMeasurements && each.has_points() && !each.has_deletions() &&
          each.stream().columns.size() <= kNarrowColumnsMax) {
        search.add(each, keys);
      } else {
        DUNLIN_ASSIGN(keys, each.field_keys());
      }
    }
    DUNLIN_TRY(search.run());
    for (const FieldKeys& keys : page) DUNLIN_TRY(take(all[begin++], keys));
  }
  return {};
}

Result<void> show_field_keys(const Statement& statement, Session& session,
                             const std::vector<Measurement>& all) {
  const auto show = [&](const Measurement& measurement, const FieldKeys& keys) -> Result<void> {
    constexpr const char* kTypeNames[] = {"", "boolean", "string", "integer", "float"};
    Listing list(statement, session.out, measurement.name(), {"fieldKey", "fieldType"});
    for (const auto& [key, type] : keys)
      DUNLIN_TRY(list.add({key, kTypeNames[static_cast<std::size_t>(type)]}));
    return {};
  };
  return for_all_field_keys(all, session, show);
}

// Answers SHOW ... CARDINALITY. Even the counts that InfluxDB estimates are exact.
class Cardinality {
 public:
  Cardinality(const Statement& statement, Session& session)
      : statement_(statement), session_(session) {}

  Result<void> show(const std::vector<Measurement>& all, const Where& where) {
    if (!where.range.is_open()) return invalid("a CARDINALITY cannot have a condition on the time");
    std::vector<const Measurement*> pointers;
    for (const Measurement& each : all) {
      DUNLIN_TRY(prepare(each));
      pointers.push_back(&each);
    }
    const auto note_fields = [this](const Measurement& each, const FieldKeys& fields) {
      for (const auto& [name, type] : fields) known_[&each].keys.push_back(name);
      return Result<void>();
    };
    if (statement_.kind == Kind::show_field_keys)
      DUNLIN_TRY(for_all_field_keys(all, session_, note_fields));
    if (is_total()) groups_.emplace();
    if (where.rest) {
      for (const Measurement& each : all) {
        DUNLIN_TRY(each.for_each_series(
            where,
            [&](const series::SeriesName&, const SeriesTags& tags) { return add(each, tags); }));
      }
    } else {
      DUNLIN_TRY(Measurement::for_all_series(
          pointers, [this](const Measurement& each, const auto&, const SeriesTags& tags) {
            return add(each, tags);
          }));
    }
    if (bytes_ > kHeldBytesMax)
      return {Errc::too_large,
              "there is too much to count; select fewer series with FROM or WHERE"};
    if (statement_.offset > 0) return {};  // each series of the answer has one row
    const std::string columns[] = {is_total() ? "cardinality estimation" : "count"};
    for (const auto& [group, items] : groups_) {
      if (items.empty() && !is_total()) continue;
      const Datum row[] = {Datum::of_integer(std::ssize(items))};
      session_.out.begin_series(group.first, group.second, columns);
      DUNLIN_TRY(session_.out.add_row(std::nullopt, row));
    }
    return {};
  }

 private:
  using Kind = Statement::Kind;
  struct Known {
    bool with_device = false;
    std::vector<std::string> keys;  // the fields, or the tags of WITH KEY
  };

  // Returns whether the answer is one number for the whole database.
  bool is_total() const {
    return (statement_.kind == Kind::show_series || statement_.kind == Kind::show_measurements) &&
           !statement_.exact && statement_.sources.empty() && !statement_.condition &&
           statement_.dimensions.empty() && statement_.limit == 0 && statement_.offset == 0;
  }

  Result<void> prepare(const Measurement& measurement) {
    DUNLIN_TRY(session_.check_time());
    Known& known = known_[&measurement];
    DUNLIN_ASSIGN(known.with_device, measurement.shows_device());
    if (statement_.kind == Kind::show_tag_values) {
      DUNLIN_ASSIGN(known.keys, selected_keys(statement_, session_, measurement));
    }
    for (const Expr& dimension : statement_.dimensions) {
      if (dimension.kind == Expr::Kind::name) {
        group_by_.insert(dimension.text);
        continue;
      }
      if (dimension.kind != Expr::Kind::wildcard && dimension.pattern == nullptr)
        return invalid("a CARDINALITY can be grouped only by tags");
      DUNLIN_ASSIGN(const auto keys, measurement.tag_keys());
      for (const std::string& key : keys) {
        if (dimension.pattern == nullptr || dimension.pattern->matches(key, session_.expired))
          group_by_.insert(key);
      }
    }
    return {};
  }

  // Counts a series. Returns false if there is no more room.
  bool add(const Measurement& measurement, const SeriesTags& tags) {
    if (bytes_ > kHeldBytesMax) return false;
    const Kind kind = statement_.kind;
    std::pair<std::string, Tags> group;
    if (kind != Kind::show_measurements && !is_total()) group.first = measurement.name();
    for (const std::string& key : group_by_)
      group.second.emplace_back(key, key == kDatabaseTag ? "" : tags.value(key));
    if (!groups_.contains(group)) {
      for (const auto& [key, value] : group.second) bytes_ += 128 + key.size() + value.size();
    }
    std::set<std::string>& items = groups_[group];
    const auto count = [&](std::string_view item) {
      if (!item.empty() && items.emplace(item).second) bytes_ += 64 + item.size();
    };
    const Known& known = known_[&measurement];
    if (kind == Kind::show_measurements) count(measurement.name());
    if (kind == Kind::show_series)
      count(series_key(measurement, visible_tags(tags, known.with_device)));
    if (kind == Kind::show_tag_keys) {
      for (const auto& [key, value] : visible_tags(tags, known.with_device)) count(key);
    }
    for (const std::string& key : known.keys)
      count(kind == Kind::show_tag_values ? tags.value(key) : std::string_view(key));
    return true;
  }

  const Statement& statement_;
  Session& session_;
  std::set<std::string> group_by_;
  std::map<const Measurement*, Known> known_;
  std::map<std::pair<std::string, Tags>, std::set<std::string>> groups_;  // by name and tags
  std::size_t bytes_ = 0;
};

// In InfluxDB's lists, a comparison with a number or a boolean holds for every series.
void ignore_comparisons_with_literals(Expr& condition, Session& session) {
  if (condition.kind != Expr::Kind::operation) return;
  if (condition.op >= Op::all) {
    for (Expr& arg : condition.args) ignore_comparisons_with_literals(arg, session);
  } else if (std::ranges::count(condition.args, Expr::Kind::literal, &Expr::kind) == 1 &&
             condition.contains(Expr::Kind::name)) {
    condition = {.value = Datum::of_boolean(true)};
    session.show_warnings = {
        {Warning::Code::incomplete,
         "SHOW ignores a comparison with a number or a boolean. To compare a tag, put the value in "
         "single quotes."}};
  }
}

}  // namespace

Result<std::map<std::string, Type>> Measurement::field_keys() const {
  DUNLIN_TRY(session_->check_time());
  FieldKeys keys;
  DUNLIN_ASSIGN(const bool is_left, has_deletions() ? session_->streams_left.has(*stream_) : true);
  if (!is_left) return keys;
  const bool of_points = has_points();
  bool schema_suffices = !of_points;
  if (of_points && stream_->columns.size() > kNarrowColumnsMax && stream_->corrections.empty()) {
    const series::ReadSet asked = session_->context.read_set;
    const Measurement in_all_databases(*session_, *stream_, name_, std::nullopt, true);
    DUNLIN_TRY(in_all_databases.for_each_series(
        Where(), [&, alone = true](const series::SeriesName&, const SeriesTags& tags) mutable {
          alone = alone && is_in_database(tags.value(kDatabaseTag));
          schema_suffices = alone;
          return alone;
        }));
    session_->context.read_set = asked;
  }
  if (!schema_suffices) {
    FieldSearch search(*session_);
    search.add(*this, keys);
    DUNLIN_TRY(search.run());
    return keys;
  }
  for (std::size_t i = 0; i < stream_->columns.size(); ++i) {
    const std::string& key = stream_->columns[i].name;
    if (stream_->columns[i].is_field && key != kNanosField)
      keys.emplace(of_points ? std::string(written_field_name(key)) : key, *types_of(i).rbegin());
  }
  return keys;
}

Result<void> run_show(const Statement& statement, Session& session) {
  using Kind = Statement::Kind;
  if (statement.kind == Kind::show_databases) return show_databases(statement, session);
  if (statement.kind == Kind::show_policies) return show_policies(statement, session);
  DUNLIN_ASSIGN(Where where, split_condition(statement, session.request.now));
  DUNLIN_ASSIGN(const std::vector<Measurement> all, Measurement::find(statement, session));
  if (statement.counts) return Cardinality(statement, session).show(all, where);
  if (where.rest) ignore_comparisons_with_literals(*where.rest, session);
  const bool visits_all = statement.kind == Kind::show_tag_keys ||
                          statement.kind == Kind::show_tag_values ||
                          (statement.kind == Kind::show_series && statement.limit == 0);
  if (visits_all && !where.rest && where.range.is_open())
    DUNLIN_TRY(Measurement::preload_series(all));
  if (statement.kind == Kind::show_measurements || statement.kind == Kind::show_series) {
    const bool of_series = statement.kind == Kind::show_series;
    Listing list(statement, session.out, of_series ? "" : "measurements",
                 {of_series ? "key" : "name"});
    if (!of_series && !where.rest && where.range.is_open()) return show_all_measurements(all, list);
    for (std::size_t i = 0; i < all.size() && !list.is_full(); ++i)
      DUNLIN_TRY((of_series ? show_series : show_measurement)(all[i], where, list));
    return {};
  }
  if (statement.kind == Kind::show_field_keys) return show_field_keys(statement, session, all);
  const auto show = statement.kind == Kind::show_tag_values ? show_tag_values : show_tag_keys;
  for (const Measurement& measurement : all)
    DUNLIN_TRY(show(statement, session, measurement, where));
  return {};
}

}  // namespace dunlin::influxql
