#pragma once

#include <limits>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"
#include "common/series/selector.h"
#include "common/storage/sqlite.h"

namespace dunlin::series {

// Deletes, changes or renames stored readings, without touching the signed log. It is a row of the
// table fleet_corrections (docs/internals/corrections.md). Corrections apply in their order, so
// each one sees the names and values that the earlier ones leave.
struct Correction {
  enum class Action {
    remove,         // deletes the selected readings
    update,         // gives them the values of `set`
    rename_tag,     // the same for tags, but also for readings that are written later
    rename_field,   // renames a field or a tag of `streams`; joins it with one of the new name
    rename_stream,  // renames `streams`; joins them with a stream of the new name
    unknown,        // this version cannot understand the row, so it cannot answer for `streams`
  };
  // A name in `condition` or `set`.
  struct Column {
    enum class Kind { field, tag, time, device, node, epoch, seq };
    std::string name;  // in SQL
    Kind kind = Kind::field;
    std::string declared = {};  // the name of the field or tag in the stream
    std::string type = {};      // in SQL
    bool operator==(const Column&) const = default;
  };
  struct Assignment {
    std::string column;  // one of `columns`
    std::string value;   // an expression of SQL; for a tag, the new text itself, or "" for none
    bool operator==(const Assignment&) const = default;
  };

  std::string id = {};
  UtcMicros time = 0;  // when it was made
  std::string requested_by = {}, reason = {};
  Action action = Action::remove;
  std::vector<std::string> streams = {};  // sorted

  // These members select readings, and each must hold. Renames of streams and fields use none.
  std::vector<std::string> nodes = {};  // the ids of the authors in hex; empty: all
  std::vector<TagCondition> tags = {};
  UtcMicros time_min = std::numeric_limits<UtcMicros>::min();  // both ends belong to the range
  UtcMicros time_max = std::numeric_limits<UtcMicros>::max();
  std::string condition = {};                 // an expression of SQL; "": all
  std::map<LogId, IntervalSet> entries = {};  // such as those of an import; empty: all

  std::vector<Assignment> set = {};
  std::vector<Column> columns = {};
  std::string old_name = {}, new_name = {};

  // `remove` and `update` cover only the entries that were written before them. Those are the
  // entries whose clock is before `written_before`, and those up to the `heads`.
  UtcMicros written_before = 0;
  std::map<LogId, Seq> heads = {};                // of the logs whose clock was ahead
  std::map<std::string, std::int64_t> lags = {};  // by how many microseconds a node was behind

  // Further rows of the table set these.
  bool undone = false;
  bool purged = false;  // the operator wants the room of the deleted readings; excludes `undone`

  bool operator==(const Correction&) const = default;

  // Returns whether the correction also covers readings that are written after it.
  bool is_standing() const { return action != Action::remove && action != Action::update; }
  // Returns whether it is one of the steps that attach a history to a sensor. Their ids are "ID.1",
  // "ID.2" and so on, and they are undone together.
  bool attaches() const { return id.find('.') != std::string::npos; }
  bool belongs_with(const Correction& other) const {
    return id.substr(0, id.find('.')) == other.id.substr(0, other.id.find('.'));
  }
  // Returns whether it deletes all that its streams had.
  bool drops_streams() const {
    return action == Action::remove && nodes.empty() && tags.empty() && !has_time_range() &&
           condition.empty() && entries.empty();
  }
  TimeSpan times() const { return {time_min, time_max}; }
  bool has_time_range() const { return times() != kAllTimes; }
  bool sets_tags() const;                             // `set` has either only tags or only fields
  const Column* column(std::string_view name) const;  // null if `columns` lacks it

  // Returns the columns `action` and `details` of the correction's row.
  std::string_view action_name() const;
  std::string details() const;
  static std::optional<Action> action_of(std::string_view name);
  // Returns a line for people, such as "delete from room where temperature > 100".
  std::string describe() const;
};

// All corrections of a fleet in their order, also the undone ones.
using Corrections = std::vector<Correction>;

// Returns Correction::describe() for each id. An attached history has only its first step's id.
std::map<std::string, std::string> describe_all(const Corrections& all);

// Reads the table in the schema `schema`. A database without the table has no corrections.
Result<Corrections> read_corrections(storage::Connection& db, const std::string& schema);

// The reason of the error `backpressure` while the log has a correction that tables.db lacks.
inline constexpr char kCorrectionsPending[] = "corrections_pending";

// Reads the corrections from the file tables.db beside a log, whenever that file has changed. All
// readers of readings get their corrections here. Not thread-safe.
class CorrectionWatch {
 public:
  static constexpr Duration kUsualWait = std::chrono::seconds(3);

  // `tables_path` names a copy of tables.db from an earlier time, which may lack corrections.
  explicit CorrectionWatch(const std::string& log_path, const std::string& tables_path = {});
  CorrectionWatch(CorrectionWatch&&) noexcept;
  CorrectionWatch& operator=(CorrectionWatch&&) noexcept;
  ~CorrectionWatch();

  // Returns all corrections that the log has, and the same pointer while they stay the same. It is
  // never null. If tables.db lacks one of them after `wait`, fails with kCorrectionsPending. A
  // missing, damaged or outdated tables.db is no error otherwise.
  Result<std::shared_ptr<const Corrections>> get(Duration wait = kUsualWait);
  // Returns the corrections that tables.db has so far. Do not show or delete readings by them.
  // Errors are those of SQLite.
  Result<std::shared_ptr<const Corrections>> applied();

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace dunlin::series
