#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/base/time/time.h"
#include "common/storage/sqlite.h"
#include "dunlin/sql.h"

namespace dunlin::gateway {

// One row of GET /v1/timeline. docs/reference/http.md lists the kinds and their actions.
struct TimelineEntry {
  UtcMicros time = 0;
  std::string kind, action;
  std::string severity = {};  // that of a problem; empty if nothing is wrong
  std::string node = {}, scope = {}, subject = {}, detail = {}, requested_by = {};
  // Identifies an entry that may be derived again, so that it is stored once. May be empty.
  std::string identity = {};
  bool is_change = false;  // a person has made it; other entries never displace such entries
};

// Keeps the timeline in the file timeline.db, together with the last recorded state of each node,
// problem and alert. Any thread may call list() and insert(). Only one thread may call the other
// functions.
class TimelineStore {
 public:
  static constexpr std::int64_t kChangesMax = 50'000, kOthersMax = 30'000;
  static constexpr std::int64_t kChangesPerKindAndUserMax = 2000;

  // The meaning of both members depends on the key.
  struct State {
    std::int64_t number = 0;
    std::string text = {};
    bool operator==(const State&) const = default;
  };
  using States = std::map<std::string, State>;

  struct Filter {
    // Selects entries before this time and row id.
    std::pair<UtcMicros, std::int64_t> before{INT64_MAX, 0};
    std::int64_t limit = 100;
    std::vector<std::string> kinds = {};   // empty: all
    std::string node = {};                 // empty: all
    std::vector<std::string> scopes = {};  // with `node`, also selects the entries of these scopes
    std::string text = {};
  };

  explicit TimelineStore(std::string path) : path_(std::move(path)) {}

  // Opens the file and reads the states, unless it is open. Sets a damaged file aside.
  Result<void> open();
  // These three functions change only the memory, until save() succeeds.
  void add(TimelineEntry entry);
  void set(const std::string& key, State state);
  void erase(const std::string& key);
  // Writes all in one transaction. Does not touch the disk if nothing is new.
  Result<void> save();

  const States& states() const { return states_; }
  // Returns the states whose keys begin with `prefix`.
  States states_with(const std::string& prefix) const;
  // Returns the key of a node's state, whose text is the node's name.
  static std::string key_of_node(const std::string& node) { return "node " + node; }

  // Writes an entry at once. If the store has one with the same identity, adds the missing user.
  Result<void> insert(TimelineEntry entry);
  // Saves, and then gives the entry of this kind and time another subject.
  Result<void> set_subject(const std::string& kind, UtcMicros time, std::string subject);
  // Returns the newest entries that match. `truncated` says that older ones exist.
  Result<SqlResult> list(const Filter& filter);

 private:
  Result<void> open_file();
  Result<void> write();
  Result<void> prune(bool changes);
  // Sets the file aside if `error` says that it is damaged.
  void discard_if_damaged(const Error& error);

  const std::string path_;
  States states_;
  std::set<std::string> unsaved_keys_;
  std::vector<TimelineEntry> unsaved_;
  std::int64_t until_pruning_ = 0;  // counts down with each stored entry
  bool has_states_ = false;

  std::mutex mutex_;
  std::optional<storage::Connection> db_;  // guarded by mutex_
};

}  // namespace dunlin::gateway
