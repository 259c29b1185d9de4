#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "common/base/shared_tables.h"
#include "common/base/time/time.h"
#include "common/storage/sqlite.h"

// The rules that say how long gateways keep readings (docs/internals/history.md, "Who sets
// retention").
namespace dunlin::series {

// How long the readings of a series stay. A duration of 0 means for ever.
struct Keep {
  Duration raw = {}, hourly = {};
  bool strict = false;  // old raw readings go even where their rollups take more room
  bool operator==(const Keep&) const = default;

  Keep at_least(const Keep& other) const;  // keeps all that either of the two keeps
  std::string describe() const;            // such as "raw 90d, hourly forever"
};
std::string keep_text(Duration length);  // such as "90d" or "forever"

struct RetentionRule {
  // A row of fleet_retention, or a [[stream]] or [[track]] of this gateway. Earlier sources win.
  enum class Source { fleet, stream, track };

  std::string streams = "*";  // a pattern, in which * stands for any text
  std::string database = {};  // a value of the tag `_db`; "": all readings
  Keep keep = {};
  std::string policy = {};      // the name, if InfluxQL has made the rule as a retention policy
  UtcMicros default_since = 0;  // the policy with the latest time is its database's default
  UtcMicros renames_until = 0;  // the rule's author knew the renames up to this time
  std::string requested_by = {};
  UtcMicros time = 0;
  Source source = Source::fleet;
  Track track = {};  // only for Source::track
  std::string track_name = {};
  bool operator==(const RetentionRule&) const = default;

  bool matches(std::string_view stream) const;
  // Returns whether the rule changes in which tag `_db` some requests end.
  bool redirects() const;
};

struct RetentionRules {
  // An undo counts as a further rename, in the other direction.
  struct Rename {
    std::string from, to;
    UtcMicros time = 0;
    bool in_force = true;
    bool operator==(const Rename&) const = default;
  };
  std::vector<RetentionRule> rules = {};
  std::vector<Rename> renames = {};  // of streams, by time
  bool operator==(const RetentionRules&) const = default;

  // Reads tables.db. Returns `backpressure` while that file is being built.
  static Result<RetentionRules> read(storage::Connection& tables);

  // Returns how long some readings stay. `stream` is the name that queries show. Without a
  // `database`, the readings may be of any.
  Keep keep(std::string_view stream, std::optional<std::string_view> database, Track track) const;
  Duration shortest() const;  // of all durations but 0
  std::string shown_name(std::string_view written) const;
  // Returns a rule of the fleet, or null.
  const RetentionRule* find(std::string_view streams, std::string_view database) const;

  // Returns the tag `_db` for a retention policy of InfluxDB, or else for the database's default
  // policy. `database` may also be a bucket, such as "home/year".
  std::string tag_of(std::string_view database, std::string_view policy = {}) const;
  std::string policy_of(std::string_view tag) const;
};

// Changes the table fleet_retention. Errors: `invalid_argument`, and those of
// SharedTables::write().
struct RetentionWriter {
  SharedTables& tables;
  std::string user;
  bool dry_run = false;

  // These functions also make the change in `rules`.
  Result<void> set(RetentionRules& rules, RetentionRule rule, UtcMicros now) const;
  Result<void> remove(RetentionRules& rules, RetentionRule rule) const;
};

// Reads the fleet's rules from the file tables.db beside a log, whenever that file has changed.
// Thread-safe.
class RetentionWatch {
 public:
  using Rules = std::shared_ptr<const RetentionRules>;
  explicit RetentionWatch(std::string log_path);

  Result<Rules> get();  // has the errors of RetentionRules::read()
  // Returns rules that are good enough for tag_of(). While tables.db cannot be read, this fails
  // with `backpressure`, but only if note_redirection() was ever called for this log.
  Result<Rules> get_policies();
  Result<void> note_redirection() const;

  // Returns a retention policy other than `except` that imports have stored under a tag `_db`, or
  // "".
  Result<std::string> imported_policy(const std::string& tag, const std::string& except = {}) const;
  // Returns the tag `_db` for an import into `database`, and remembers it in the log's file.
  // `policy` is the name that the points had in InfluxDB, if known. Without `force`, returns
  // `invalid_argument` if that would merge two policies. What a token has named binds only itself.
  Result<std::string> begin_import(const std::string& database, const std::string& policy,
                                   bool force, const std::string& token = {});

 private:
  Result<void> refresh();

  const std::string log_path_, path_;
  std::mutex mutex_;
  std::optional<storage::Connection> db_;
  std::uint64_t inode_ = 0;
  std::int64_t version_ = -1;
  Rules rules_;
};

}  // namespace dunlin::series
