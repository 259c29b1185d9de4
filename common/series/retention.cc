#include "common/series/retention.h"

#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <set>

#include "common/base/data_files.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"
#include "common/core/log/summary_stream.h"
#include "common/storage/logs/log_file.h"
#include "common/storage/meta.h"

namespace dunlin::series {

namespace {

using Source = RetentionRule::Source;

constexpr Duration kKeepMin = std::chrono::seconds(1);
constexpr Duration kKeepMax = Duration(1LL << 53);
constexpr char kRedirectsKey[] = "policies", kImportedKey[] = "imported/";

Duration longer(Duration a, Duration b) {
  return a == Duration() || b == Duration() ? Duration() : std::max(a, b);
}

bool fits(std::string_view pattern, std::string_view text) {
  std::size_t star = pattern.find('*');
  if (star == pattern.npos) return pattern == text;
  if (!text.starts_with(pattern.substr(0, star))) return false;
  text.remove_prefix(star);
  while (true) {
    pattern.remove_prefix(star + 1);
    star = pattern.find('*');
    if (star == pattern.npos) return text.ends_with(pattern);
    const std::size_t found = text.find(pattern.substr(0, star));
    if (found == text.npos) return false;
    text.remove_prefix(found + star);
  }
}

// Returns whether `wide` selects all readings that `narrow` can select.
bool covers(const RetentionRule& wide, const RetentionRule& narrow) {
  return fits(wide.streams, narrow.streams) &&
         (wide.database.empty() || wide.database == narrow.database);
}

struct Decision {
  Keep keep = {};
  UtcMicros renames_until = 0;
};

// A rule yields to its exceptions. The longest of the remaining rules counts.
Decision decide(const std::vector<RetentionRule>& rules, std::string_view stream,
                std::string_view database, Track track) {
  if (track == kWithheldTrack || track == kSummariesTrack) track = kSamplesTrack;
  std::vector<const RetentionRule*> matching;
  for (const RetentionRule& rule : rules) {
    if (rule.source == Source::track
            ? rule.track == track
            : (rule.database.empty() || rule.database == database) && rule.matches(stream))
      matching.push_back(&rule);
  }
  std::optional<Decision> out;
  for (const RetentionRule* const rule : matching) {
    const auto overrides = [rule](const RetentionRule* other) {
      return other->source != rule->source ? other->source < rule->source
                                           : covers(*rule, *other) && !covers(*other, *rule);
    };
    if (std::ranges::any_of(matching, overrides)) continue;
    out = out ? Decision{out->keep.at_least(rule->keep),
                         std::max(out->renames_until, rule->renames_until)}
              : Decision{rule->keep, rule->renames_until};
  }
  return out.value_or(Decision());
}

std::string_view database_in(std::string_view tag) {
  return tag.substr(0, tag.find('/'));
}

// A value that somebody has mistyped in SQL, such as '90d' or 90, must delete nothing.
Duration duration_at(const storage::Statement& row, int column) {
  if (sqlite3_column_type(row.raw(), column) != SQLITE_INTEGER) return {};
  const Duration length(row.integer(column));
  return length < kKeepMin || length > kKeepMax ? Duration() : length;
}

Result<void> write_rules(const RetentionWriter& writer, const std::string& sql,
                         const SqlValues& values) {
  if (writer.dry_run) DUNLIN_TRY(writer.tables.dry_run_as(writer.user, sql, values));
  if (!writer.dry_run) DUNLIN_TRY(writer.tables.write_as(writer.user, sql, values));
  return {};
}

void erase_rule(RetentionRules& rules, const RetentionRule& rule) {
  if (const RetentionRule* const old = rules.find(rule.streams, rule.database))
    rules.rules.erase(rules.rules.begin() + (old - rules.rules.data()));
}

Result<std::string> meta_of(const std::string& log_path, const std::string& key) {
  DUNLIN_ASSIGN(storage::Connection db, storage::open_for_reading(log_path));
  return storage::read_meta(db, key);
}

}  // namespace

Keep Keep::at_least(const Keep& other) const {
  return {longer(raw, other.raw), longer(hourly, other.hourly), strict && other.strict};
}

std::string Keep::describe() const {
  if (raw == Duration()) return "forever";
  return "raw " + keep_text(raw) + (strict ? " (strict)" : "") + ", hourly " + keep_text(hourly);
}

std::string keep_text(Duration length) {
  constexpr std::pair<std::int64_t, const char*> kUnits[] = {
      {86'400'000'000, "d"}, {3'600'000'000, "h"}, {60'000'000, "m"}, {1'000'000, "s"}};
  if (length == Duration()) return "forever";
  for (const auto& [micros, unit] : kUnits) {
    if (length.count() % micros == 0) return std::to_string(length.count() / micros) + unit;
  }
  return std::to_string(length.count() / 1000) + "ms";
}

bool RetentionRule::matches(std::string_view stream) const {
  return is_internal_stream(stream) == is_internal_stream(streams) && fits(streams, stream);
}

bool RetentionRule::redirects() const {
  if (database.find('/') != database.npos) return default_since != 0;
  return !policy.empty() && policy != "autogen";
}

Result<RetentionRules> RetentionRules::read(storage::Connection& tables) {
  // This statement stays on its row, so that the others see the same snapshot.
  DUNLIN_ASSIGN(auto building, tables.prepare("SELECT count(*) FROM dunlin_building"));
  DUNLIN_TRY(building.step());
  if (building.integer(0) > 0) return {Errc::backpressure, "the tables are being built"};
  RetentionRules out;
  DUNLIN_ASSIGN(auto row, tables.prepare(R"sql(
SELECT streams, db, raw, hourly, strict, policy, default_since, renames_until, requested_by, time
FROM fleet_retention ORDER BY db, streams)sql"));
  DUNLIN_FOR_EACH_ROW(row) {
    const Duration raw = duration_at(row, 2);
    out.rules.push_back({std::string(row.text(0)),
                         std::string(row.text(1)),
                         {raw, longer(raw, duration_at(row, 3)), row.integer(4) != 0},
                         std::string(row.text(5)),
                         row.integer(6),
                         row.integer(7),
                         std::string(row.text(8)),
                         row.integer(9)});
  }
  DUNLIN_ASSIGN(auto rename, tables.prepare(R"sql(
SELECT s.value, json_extract(c.details, '$.new_name'), c.time,
  (SELECT max(time) FROM fleet_corrections WHERE action = 'undo' AND details = c.id)
FROM fleet_corrections c, json_each(iif(json_valid(c.streams), c.streams, '[]')) s
WHERE c.action = 'rename_stream' AND json_valid(c.details) ORDER BY c.time, c.id)sql"));
  DUNLIN_FOR_EACH_ROW(rename) {
    const std::string from(rename.text(0)), to(rename.text(1));
    const UtcMicros undone = rename.integer(3);
    out.renames.push_back({from, to, rename.integer(2), undone == 0});
    if (undone != 0) out.renames.push_back({to, from, undone, false});
  }
  std::ranges::stable_sort(out.renames, {}, &Rename::time);
  return out;
}

Keep RetentionRules::keep(std::string_view stream, std::optional<std::string_view> database,
                          Track track) const {
  stream = summarised_stream(stream);
  if (!database) {
    Keep longest = keep(stream, "", track);
    for (const RetentionRule& rule : rules) {
      if (!rule.database.empty()) longest = longest.at_least(keep(stream, rule.database, track));
    }
    return longest;
  }
  // The former names count too, until somebody sets the rule who has seen the stream in its
  // preview.
  Decision decision = decide(rules, stream, *database, track);
  std::set<std::string_view> names{stream};
  for (auto each = renames.rbegin(); each != renames.rend(); ++each) {
    if (each->time > decision.renames_until && names.contains(each->to) &&
        names.insert(each->from).second)
      decision.keep = decision.keep.at_least(decide(rules, each->from, *database, track).keep);
  }
  return decision.keep.raw == Duration() ? Keep() : decision.keep;
}

Duration RetentionRules::shortest() const {
  Duration least{};
  for (const RetentionRule& rule : rules) {
    if (longer(least, rule.keep.raw) == least) least = rule.keep.raw;
  }
  return least;
}

std::string RetentionRules::shown_name(std::string_view written) const {
  for (const Rename& each : renames) {
    if (each.in_force && each.from == written) written = each.to;
  }
  return std::string(written);
}

const RetentionRule* RetentionRules::find(std::string_view streams,
                                          std::string_view database) const {
  for (const RetentionRule& rule : rules) {
    if (rule.source == Source::fleet && rule.streams == streams && rule.database == database)
      return &rule;
  }
  return nullptr;
}

std::string RetentionRules::tag_of(std::string_view database, std::string_view policy) const {
  if (const std::size_t slash = database.find('/'); slash != database.npos && policy.empty()) {
    policy = database.substr(slash + 1);
    database = database.substr(0, slash);
  }
  const RetentionRule* found = nullptr;
  for (const RetentionRule& rule : rules) {
    if (rule.policy.empty() || database_in(rule.database) != database) continue;
    if (policy.empty() || policy == "default"
            ? rule.default_since > (found != nullptr ? found->default_since : 0)
            : rule.policy == policy)
      found = &rule;
  }
  return found != nullptr ? found->database : database_name(database, policy);
}

std::string RetentionRules::policy_of(std::string_view tag) const {
  const std::size_t slash = tag.find('/');
  if (slash != tag.npos) return std::string(tag.substr(slash + 1));
  const RetentionRule* const rule = find("*", tag);
  return rule != nullptr && !rule->policy.empty() ? rule->policy : "autogen";
}

Result<void> RetentionWriter::set(RetentionRules& rules, RetentionRule rule, UtcMicros now) const {
  constexpr std::size_t kRulesMax = 1000, kTextBytesMax = 128;
  const auto refuse = [](const char* why) { return Error{Errc::invalid_argument, why}; };
  const Keep& keep = rule.keep;
  if (rule.streams.empty() || std::max(rule.streams.size(), rule.database.size()) > kTextBytesMax)
    return refuse("a pattern or a database has 1 to 128 bytes");
  if (longer(keep.raw, kKeepMin) != keep.raw || std::max(keep.raw, keep.hourly) > kKeepMax)
    return refuse("a duration is from 1 second to 285 years, or forever");
  if (longer(keep.raw, keep.hourly) != keep.hourly)
    return refuse("hourly rollups must stay at least as long as raw readings");
  erase_rule(rules, rule);
  if (rules.rules.size() >= kRulesMax)
    return refuse("a fleet has at most 1,000 rules of retention");
  rule.renames_until = rules.renames.empty() ? 0 : rules.renames.back().time;
  rules.rules.push_back(rule);
  return write_rules(
      *this,
      "REPLACE INTO fleet_retention(streams, db, raw, hourly, strict, policy, default_since,"
      " renames_until, time) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)",
      {rule.streams, rule.database, std::int64_t{keep.raw.count()},
       std::int64_t{keep.hourly.count()}, std::int64_t{keep.strict}, rule.policy,
       rule.default_since, rule.renames_until, now});
}

Result<void> RetentionWriter::remove(RetentionRules& rules, RetentionRule rule) const {
  erase_rule(rules, rule);
  return write_rules(*this, "DELETE FROM fleet_retention WHERE streams = ?1 AND db = ?2",
                     {rule.streams, rule.database});
}

RetentionWatch::RetentionWatch(std::string log_path)
    : log_path_(std::move(log_path)),
      path_(std::filesystem::path(log_path_).replace_filename(kTablesFile).string()) {}

Result<void> RetentionWatch::refresh() {
  struct stat info{};
  if (::stat(path_.c_str(), &info) != 0) return {Errc::backpressure, "tables.db is missing"};
  if (!db_ || info.st_ino != inode_) {
    db_.reset();
    DUNLIN_ASSIGN(db_, storage::open_for_reading(path_));
    inode_ = info.st_ino;
    version_ = -1;
  }
  DUNLIN_ASSIGN(storage::Statement select, db_->cached("PRAGMA data_version"));
  DUNLIN_TRY(select.step());
  const std::int64_t version = select.integer(0);
  select.reset();
  if (version == version_) return {};
  DUNLIN_ASSIGN(RetentionRules fresh, RetentionRules::read(*db_));
  if (rules_ == nullptr || fresh != *rules_)
    rules_ = std::make_shared<const RetentionRules>(std::move(fresh));
  version_ = version;
  return {};
}

Result<RetentionWatch::Rules> RetentionWatch::get() {
  const std::lock_guard lock(mutex_);
  const Result<void> done = refresh();
  if (done.ok()) return rules_;
  db_.reset();
  return done.error();
}

Result<RetentionWatch::Rules> RetentionWatch::get_policies() {
  const Result<Rules> rules = get();
  if (rules.ok()) return *rules;
  const Result<std::string> noted = meta_of(log_path_, kRedirectsKey);
  if (!noted.ok() || noted->empty()) return std::make_shared<const RetentionRules>();
  return {Errc::backpressure,
          "the retention policies are not known yet; try again: " + rules.error().context};
}

Result<void> RetentionWatch::note_redirection() const {
  DUNLIN_ASSIGN(const std::string noted, meta_of(log_path_, kRedirectsKey));
  if (!noted.empty()) return {};
  DUNLIN_ASSIGN(auto db, storage::Connection::open(log_path_, SQLITE_OPEN_READWRITE));
  return storage::write_meta(db, kRedirectsKey, "1");
}

Result<std::string> RetentionWatch::imported_policy(const std::string& tag,
                                                    const std::string& except) const {
  DUNLIN_ASSIGN(auto db, storage::open_for_reading(log_path_));
  DUNLIN_ASSIGN(storage::Statement select,
                db.prepare("SELECT value FROM meta WHERE key GLOB 'imported*' AND value <> ?2"
                           " AND substr(key, instr(key, '/') + 1) = ?1 ORDER BY key DESC",
                           tag, except));
  DUNLIN_ASSIGN(const bool found, select.step());
  return found ? std::string(select.text(0)) : std::string();
}

Result<std::string> RetentionWatch::begin_import(const std::string& database,
                                                 const std::string& policy, bool force,
                                                 const std::string& token) {
  const std::int64_t tags_max = token.empty() ? 10'000 : 1000;
  const std::string prefix = token.empty() ? kImportedKey : "imported by " + token + "/";
  DUNLIN_ASSIGN(const Rules rules, get_policies());
  std::string tag = rules->tag_of(database);
  const auto merges = [&](const std::string& other) {
    return Error{Errc::invalid_argument,
                 other + " as " + database + ", so " + policy +
                     " would be merged with it. Choose another --database, or delete those points "
                     "and add --force"};
  };
  if (!policy.empty() && database.find('/') == database.npos) {
    if (policy == "autogen") tag = database;
    const std::string present = rules->policy_of(tag);
    if (present != "autogen" && present != policy && !force)
      return merges("the fleet has the retention policy " + present);
  }
  DUNLIN_ASSIGN(auto db, storage::Connection::open(log_path_, SQLITE_OPEN_READWRITE));
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(db));
  DUNLIN_ASSIGN(const std::string own, storage::read_meta(db, prefix + tag));
  DUNLIN_ASSIGN(const std::string shared, storage::read_meta(db, kImportedKey + tag));
  const std::string& earlier = own.empty() ? shared : own;
  if (!earlier.empty() && (policy.empty() || policy == earlier)) return tag;
  if (!earlier.empty() && !force)
    return merges("an earlier import has stored the retention policy " + earlier);
  DUNLIN_ASSIGN(storage::Statement count,
                db.prepare("SELECT count(*) FROM meta WHERE instr(key, ?1) = 1", prefix));
  DUNLIN_TRY(count.step());
  const std::int64_t tags = count.integer(0);
  count.reset();
  if (own.empty() && tags >= tags_max)
    return {Errc::too_large,
            "your imports have named " + std::to_string(tags_max) + " databases already"};
  DUNLIN_TRY(
      storage::write_meta(db, prefix + tag, policy.empty() ? rules->policy_of(tag) : policy));
  DUNLIN_TRY(transaction.commit());
  return tag;
}

}  // namespace dunlin::series
