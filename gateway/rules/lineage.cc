#include "gateway/rules/lineage.h"

#include <algorithm>
#include <optional>
#include <ranges>
#include <set>

#include "common/query/query.h"
#include "common/rules/alert_state.h"
#include "common/series/cursor.h"
#include "common/series/snapshot.h"
#include "gateway/renames/corrected_rules.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kListedSeriesMax = 100'000;

bool stands_for_all_nodes(const std::string& node) {
  return node.find_first_not_of('0') == std::string::npos;
}

std::set<std::string> renamed_streams(const series::Corrections& corrections) {
  std::set<std::string> streams;
  for (const series::Correction& each : corrections) {
    if (!Lineage::is_rename(each)) continue;
    streams.insert(each.streams.begin(), each.streams.end());
    if (each.action == series::Correction::Action::rename_stream) streams.insert(each.new_name);
  }
  return streams;
}

// Returns the place of a tag that is present, or 0.
std::size_t place_of_tag(const Tags& places, std::string_view key) {
  for (std::size_t i = 1; i < places.size(); ++i) {
    if (places[i].first == key && !places[i].second.empty()) return i;
  }
  return 0;
}

bool rename_selects(const series::Correction& rename, const std::string& node, const Tags& places) {
  const auto holds = [&](const series::TagCondition& tag) {
    const std::size_t place = place_of_tag(places, tag.key);
    return std::ranges::count(tag.values, place == 0 ? "" : places[place].second) > 0;
  };
  return std::ranges::count(rename.streams, places[0].second) > 0 &&
         (rename.nodes.empty() || std::ranges::count(rename.nodes, node) > 0) &&
         std::ranges::all_of(rename.tags, holds);
}

// `earlier` has all places that the series has had, so that a tag that returns gets its own again.
void rename_places(const series::Correction& rename, const Tags& earlier, Tags& places) {
  const auto place_for = [&](const std::string& key) -> std::string& {
    for (std::size_t i = places.size(); i < earlier.size(); ++i)
      places.emplace_back(earlier[i].first, "");
    const auto found =
        std::ranges::find(places.begin() + 1, places.end(), key, &Tags::value_type::first);
    return found == places.end() ? places.emplace_back(key, "").second : found->second;
  };
  if (rename.action == series::Correction::Action::rename_stream) {
    places[0].second = rename.new_name;
  } else if (const std::size_t from = place_of_tag(places, rename.old_name); from != 0) {
    if (place_of_tag(places, rename.new_name) != 0) places[from].second.clear();
    if (!places[from].second.empty()) places[from].first = rename.new_name;
  }
  for (const series::Correction::Assignment& each : rename.set) {
    const series::Correction::Column* const column = rename.column(each.column);
    if (column == nullptr) continue;
    const std::size_t place = place_of_tag(places, column->declared);
    (place != 0 ? places[place].second : place_for(column->declared)) = each.value;
  }
}

Tags tags_in_places(const Tags& places, bool with_stream) {
  Tags tags;
  for (std::size_t i = with_stream ? 0 : 1; i < places.size(); ++i) {
    if (!places[i].second.empty()) tags.push_back(places[i]);
  }
  std::ranges::sort(tags);
  return tags;
}

bool is_column_of_stream(const std::string& key) {
  return key == "stream" || key == rules::kStreamTag;
}

// Translates the keys of one rule between two names of a series.
struct KeyTranslation {
  const rules::Condition& condition;
  const Tags& tags;

  // Returns nothing unless the tags are those of `names.first`.
  std::optional<std::string> between(std::pair<const Tags&, const Tags&> names) const {
    const auto& [from, to] = names;
    if (!condition.query) {
      if (tags_in_places(from, condition.any_stream) != tags) return std::nullopt;
      return rules::series_key(tags_in_places(to, condition.any_stream));
    }
    Tags moved;
    bool shares = false;
    for (const auto& [key, value] : tags) {
      const std::size_t place = place_of_tag(from, key);
      if (place == 0 && !is_column_of_stream(key)) {
        moved.emplace_back(key, value);
        continue;
      }
      if (from[place].second != value) return std::nullopt;
      shares = true;
      if (place < to.size() && !to[place].second.empty())
        moved.emplace_back(place == 0 ? key : to[place].first, to[place].second);
    }
    std::ranges::sort(moved);
    return shares ? std::optional(rules::series_key(moved)) : std::nullopt;
  }
};

void add_new_key(Lineage::Keys& keys, std::optional<std::string> key) {
  if (key && std::ranges::count(keys, *key) == 0) keys.push_back(*std::move(key));
}

// A query knows its streams by the names of its last run. "*" stands for all.
template <typename Life>
bool is_of_rule(const rules::Condition& condition, const Life& life) {
  if (!condition.query) return condition.concerns(life.names.back().places[0].second);
  return std::ranges::any_of(life.names, [&streams = condition.query->streams](const auto& name) {
    return std::ranges::count(streams, name.places[0].second) + std::ranges::count(streams, "*") >
           0;
  });
}

}  // namespace

Result<Lineage::Source> Lineage::Source::read(const std::string& log_path,
                                              series::Corrections corrections) {
  Source source{std::move(corrections)};
  const std::set<std::string> streams = renamed_streams(source.corrections);
  if (streams.empty()) return source;
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(log_path));
  DUNLIN_TRY(reader.show_originals(true));
  DUNLIN_ASSIGN(const query::Table undos,
                reader.query("SELECT CAST(details AS TEXT), CAST(min(time) AS INTEGER) FROM "
                             "tables.fleet_corrections WHERE action = 'undo' GROUP BY 1"));
  for (const SqlValues& row : undos.rows) {
    const auto* const id = std::get_if<std::string>(&row.front());
    const auto* const time = std::get_if<std::int64_t>(&row.back());
    if (id != nullptr && time != nullptr) source.undone_at[*id] = *time;
  }
  std::set<std::tuple<std::string, std::string, std::string>> found;
  const auto list = [&](series::Snapshot& snapshot) -> Result<void> {
    for (const auto& entry : snapshot.catalog->streams()) {
      const std::string& name = entry.first;
      if (!streams.contains(name)) continue;
      for (const series::Catalog::Column& each : entry.second.columns) {
        if (each.is_field)
          source.fields[name].push_back(each.declared.empty() ? each.name : each.declared);
      }
      series::Selector all;
      all.label = [&](const series::SeriesName& each) -> Result<std::optional<std::string>> {
        if (found.size() < kListedSeriesMax) found.emplace(each.node, name, each.tags);
        return {std::nullopt};
      };
      series::SeriesCursor cursor(snapshot, all, {&entry.second, {}},
                                  {.order = series::SeriesCursor::Order::any});
      DUNLIN_TRY(cursor.read_all());
    }
    return {};
  };
  // Alerts must go on if the list stays incomplete.
  const Result<void> listed = reader.scan(std::chrono::seconds(10), list);
  if (!listed.ok() && listed.error().code == Errc::backpressure) return listed.error();
  for (const auto& [node, stream, tags] : found)
    source.series.push_back({node, stream, rules::tags_of_series(tags)});
  return source;
}

bool Lineage::is_rename(const series::Correction& correction) {
  return correction.is_standing() && !correction.attaches() &&
         correction.action != series::Correction::Action::unknown;
}

bool Lineage::is_whole(const series::Correction& correction) {
  return is_rename(correction) && !correction.has_time_range() && correction.condition.empty() &&
         correction.entries.empty();
}

std::size_t Lineage::version_of(const series::Corrections& corrections) {
  std::size_t version = 0;
  for (const series::Correction& each : corrections) {
    if (is_rename(each)) version += each.undone ? 2U : 1U;
  }
  return version;
}

Lineage::Lineage(Source source)
    : source_(std::move(source)), version_(version_of(source_.corrections)) {
  for (std::size_t i = 0; i < source_.corrections.size(); ++i) {
    const series::Correction& each = source_.corrections[i];
    if (!is_rename(each)) continue;
    renames_.push_back(i);
    events_.emplace(each.time, i);
    if (each.undone) events_.emplace(end_of(each), i);
  }
  if (!events_.empty()) time_ = events_.rbegin()->first;
  for (const std::string& stream : renamed_streams(source_.corrections))
    streams_.push_back(life_of({"", stream}));
  for (const Source::Series& each : std::exchange(source_.series, {})) {
    const std::size_t index = lives_.size();
    const Life& life = lives_.emplace_back(life_of(each));
    for (const Name& name : life.names) {
      Tags tags = tags_in_places(name.places, true);
      if (tags.size() == 1) tags.emplace_back();  // finds the series without tags
      for (const auto& [key, value] : tags) {
        std::vector<std::size_t>& lives = by_tag_[{key, value, life.node}];
        if (lives.empty() || lives.back() != index) lives.push_back(index);
      }
    }
  }
  find_joins();
}

UtcMicros Lineage::end_of(const series::Correction& correction) const {
  if (!correction.undone) return kPresent;
  const auto undone = source_.undone_at.find(correction.id);
  return std::max(correction.time + 1, undone == source_.undone_at.end() ? 0 : undone->second);
}

Lineage::Life Lineage::life_of(const Source::Series& series) const {
  Tags written{{std::string(rules::kStreamTag), series.stream}};
  written.insert(written.end(), series.tags.begin(), series.tags.end());
  Life life{series.node, {{kWritten, written}}};
  Tags earlier = written;
  const auto apply = [&](const series::Correction& rename, Tags& places) {
    if (!rename_selects(rename, life.node, places)) return;
    if (is_whole(rename)) return rename_places(rename, earlier, places);
    life.parted_at = std::max(life.parted_at, rename.undone ? end_of(rename) : rename.time);
    life.tangled_until = std::max(life.tangled_until, end_of(rename));
  };
  for (const auto& [time, index] : events_) {
    Tags places = life.names.back().places;
    if (time == source_.corrections[index].time) {
      apply(source_.corrections[index], places);
    } else {
      // An undo takes its rename out of the sequence.
      places = written;
      for (const std::size_t each : renames_) {
        const series::Correction& rename = source_.corrections[each];
        if (rename.time <= time && time < end_of(rename)) apply(rename, places);
      }
    }
    if (places.size() > earlier.size()) earlier = places;
    if (places != life.names.back().places) life.names.push_back({time, std::move(places)});
  }
  return life;
}

const Lineage::Name& Lineage::Life::at(UtcMicros time) const {
  return *std::prev(
      std::ranges::upper_bound(names.begin() + 1, names.end(), time, {}, &Name::since));
}

void Lineage::find_joins() {
  struct Holder {
    Life* life;
    UtcMicros since, until;
  };
  std::map<std::string, std::vector<Holder>> holders;  // by node and name
  for (Life& life : lives_) {
    for (auto name = life.names.begin(); name != life.names.end(); ++name) {
      const UtcMicros until = name + 1 == life.names.end() ? kPresent : (name + 1)->since;
      std::vector<Holder>& others =
          holders[life.node + tags_json(tags_in_places(name->places, true))];
      for (const Holder& other : others | std::views::take(16)) {
        const UtcMicros end = std::min(until, other.until);
        if (std::max(name->since, other.since) >= end) continue;
        for (Life* const each : {&life, other.life})
          each->tangled_until = std::max(each->tangled_until, end);
      }
      others.push_back({&life, name->since, until});
    }
  }
  for (std::size_t i = 0; i < lives_.size(); ++i) {
    if (lives_[i].tangled_until != 0) tangled_[lives_[i].node].push_back(i);
  }
}

std::vector<const Lineage::Life*> Lineage::candidates(const Named& named, const Tags& tags) const {
  const bool is_any = stands_for_all_nodes(named.node);
  std::vector<const std::vector<std::size_t>*> fewest;
  std::size_t count_min = lives_.size() + 1;
  for (const auto& [column, value] : tags.empty() ? Tags(1) : tags) {
    const bool is_stream = named.condition.query && is_column_of_stream(column);
    const std::string key = is_stream ? std::string(rules::kStreamTag) : column;
    std::vector<const std::vector<std::size_t>*> lists;
    std::size_t count = 0;
    for (auto each = by_tag_.lower_bound({key, value, is_any ? "" : named.node});
         each != by_tag_.end() && std::get<0>(each->first) == key &&
         std::get<1>(each->first) == value && (is_any || std::get<2>(each->first) == named.node);
         ++each) {
      lists.push_back(&each->second);
      count += each->second.size();
    }
    if (count == 0 || count >= count_min) continue;
    count_min = count;
    fewest = std::move(lists);
  }
  std::vector<const Life*> found;
  for (const std::vector<std::size_t>* const list : fewest) {
    for (const std::size_t index : *list) {
      if (is_of_rule(named.condition, lives_[index])) found.push_back(&lives_[index]);
    }
  }
  return found;
}

Lineage::Keys Lineage::present(const Named& named, UtcMicros time) const {
  if (events_.empty()) return {named.key};
  const Tags tags = rules::tags_of_series(named.key);
  const KeyTranslation key{named.condition, tags};
  const std::vector<const Life*> lives = candidates(named, tags);
  Keys keys;
  for (const Life* const life : lives)
    add_new_key(keys, key.between({life->at(time).places, life->names.back().places}));
  if (!keys.empty()) return keys;
  // The key may come from a gateway that had yet to hear of a rename.
  for (const Life* const life : lives) {
    for (const Name& name : life->names)
      add_new_key(keys, key.between({name.places, life->names.back().places}));
  }
  if (!keys.empty()) return keys;
  // The series is newer than the list, or its readings have yet to arrive.
  Tags own = tags;
  std::erase_if(own, [](const auto& tag) { return tag.first == rules::kStreamTag; });
  for (const Life& stream : streams_) {
    if (tags.empty() || named.condition.query || !is_of_rule(named.condition, stream) ||
        (named.condition.any_stream &&
         tag_value(tags, rules::kStreamTag) != stream.written_stream()))
      continue;
    const Life life = life_of({named.node, stream.written_stream(), own});
    const auto moved = key.between({life.names.front().places, life.names.back().places});
    if (moved && *moved != named.key) return {*moved};
  }
  return {named.key};
}

Lineage::Keys Lineage::former(const Named& named, UtcMicros time) const {
  if (time >= time_) return {named.key};
  const Tags tags = rules::tags_of_series(named.key);
  const KeyTranslation key{named.condition, tags};
  Keys keys;
  for (const Life* const life : candidates(named, tags))
    add_new_key(keys, key.between({life->names.back().places, life->at(time).places}));
  return keys.empty() ? Keys{named.key} : keys;
}

Lineage::Keys Lineage::all_former(const Named& named) const {
  const Tags tags = rules::tags_of_series(named.key);
  const KeyTranslation key{named.condition, tags};
  Keys keys;
  for (const Life* const life : candidates(named, tags)) {
    for (std::size_t i = life->names.size(); i-- > 0;)
      add_new_key(keys, key.between({life->names.back().places, life->names[i].places}));
  }
  std::erase(keys, named.key);
  return keys;
}

bool Lineage::depends_on_time(const Named& named) const {
  return !events_.empty() &&
         (present(named, kWritten) != Keys{named.key} || !all_former(named).empty());
}

Lineage::Watched Lineage::watched(const rules::Condition& condition, const Life& life,
                                  UtcMicros time) const {
  if (condition.query) return Watched(is_of_rule(condition, life) ? 1 : 0);
  const Tags& places = life.at(time).places;
  const auto written = source_.fields.find(life.written_stream());
  if (written == source_.fields.end() || !condition.concerns(places[0].second) ||
      !condition.selects(tags_in_places(places, condition.any_stream)))
    return {};
  std::vector<std::string> fields = written->second;
  std::string stream = written->first;
  for (const std::size_t each : renames_) {
    const series::Correction& rename = source_.corrections[each];
    if (rename.time > time || (rename.undone && end_of(rename) <= time) ||
        std::ranges::count(rename.streams, stream) == 0)
      continue;
    if (rename.action == series::Correction::Action::rename_stream) stream = rename.new_name;
    if (rename.action == series::Correction::Action::rename_field)
      std::ranges::replace(fields, rename.old_name, rename.new_name);
  }
  Watched found;
  for (std::size_t i = 0; i < fields.size(); ++i) {
    if (const auto subject = condition.subject_of(stream, fields[i]))
      found.emplace_back(i, *subject);
  }
  return found;
}

std::vector<Lineage::Move> Lineage::moves(const Conditions& rule, UtcMicros since) const {
  const bool is_query = rule.after.query.has_value();
  const bool with_stream = rule.after.any_stream || is_query;
  std::vector<Move> all;
  using NodeKey = std::pair<std::string, std::string>;
  std::map<NodeKey, std::set<std::string>> targets, sources;
  for (const Life& life : lives_) {
    const Watched before = watched(rule.before, life, since);
    const Watched after = watched(rule.after, life, kPresent);
    if (before.empty() && after.empty()) continue;
    const Tags from = tags_in_places(life.at(since).places, with_stream);
    const Tags to = tags_in_places(life.names.back().places, with_stream);
    Move move{life.node, rules::series_key(from), rules::series_key(to)};
    // The rule combines the series with one of another stream that has the same tags.
    const bool is_paired =
        !with_stream && std::ranges::any_of(rule.after.comparisons, [&](auto& each) {
          return std::ranges::count(after, each.subject, &Watched::value_type::second) == 0;
        });
    if (life.parted_at > since || (is_query && from.size() != to.size()))
      move.kind = Move::Kind::tangled;
    if (before != after || (is_paired && from != to)) move.kind = Move::Kind::selected;
    targets[{move.node, move.from}].insert(move.to);
    sources[{move.node, move.to}].insert(move.from);
    all.push_back(std::move(move));
  }
  for (Move& each : all) {
    if (targets.at({each.node, each.from}).size() > 1 ||
        sources.at({each.node, each.to}).size() > 1)
      each.kind = std::max(each.kind, Move::Kind::tangled);
  }
  std::erase_if(all, [](const Move& each) {
    return each.kind == Move::Kind::follows && each.from == each.to;
  });
  return all;
}

bool Lineage::has_misled(const std::string& condition, UtcMicros since) const {
  if (events_.empty()) return false;
  if (misleads_devices(condition, source_.corrections)) return true;
  // An undone rename may have misled devices, too. So test the names just before each undo.
  for (const auto& [time, index] : events_) {
    if (time <= since || time == source_.corrections[index].time) continue;
    series::Corrections then;
    for (const std::size_t each : renames_) {
      const series::Correction& rename = source_.corrections[each];
      if (rename.time < time && time <= end_of(rename)) then.emplace_back(rename).undone = false;
    }
    if (misleads_devices(condition, then)) return true;
  }
  return false;
}

bool Lineage::has_tangled(const rules::Condition& condition, const std::string& node,
                          UtcMicros since) const {
  const auto found = tangled_.find(node);
  return found != tangled_.end() && std::ranges::any_of(found->second, [&](std::size_t index) {
           const Life& life = lives_[index];
           return life.tangled_until > since && !watched(condition, life, kPresent).empty();
         });
}

}  // namespace dunlin::gateway
