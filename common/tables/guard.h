#pragma once

#include <sqlite3.h>

#include <optional>
#include <string_view>

#include "common/base/time/time.h"
#include "common/storage/sandbox/sandbox.h"
#include "common/tables/recorder.h"
#include "dunlin/result.h"

namespace dunlin::tables {

// The error of a write that only a gateway with [consensus] can make, and its reason.
inline constexpr const char* kNeedsConsensus = "needs_consensus";
Error needs_consensus();
// The error of a write that changes both agreed tables and others.
Error mixes_tables();
Error needs_administrator(const Table& table);

// Reads the steady clock, which may only decide when SQL has run for too long.
Duration steady_time();

// Gives the sandbox of tables.db its rules. Keeps agreed tables and others apart, protects the
// administrators' tables, and aborts statements that run too long or change too much data.
class Guard {
 public:
  // `time_max` limits the total run time of the statements between enter() and leave().
  explicit Guard(Duration time_max) : time_max_(time_max) {}

  // Sets the rules of `sandbox`, which must not outlive the guard.
  void install(storage::Sandbox& sandbox, Schema& schema);

  // Enforces the restrictions on all statements until leave(). `recorder` records their changes.
  // The statements may change only agreed tables if `agreed`, and otherwise only the other tables.
  void enter(const Recorder* recorder, bool agreed);
  void leave();
  // Enforces the restrictions again, for queries that belong to the last write and share its time.
  void resume();
  // Returns the columns after SET in the statements that were prepared since the last call.
  std::vector<std::string> take_updated() { return std::exchange(updated_, {}); }
  // Sets whether the next statements may change the tables with FleetTable::administered.
  void set_administrator(bool administers) { administers_ = administers; }
  // Returns whether a statement that changes such a table was prepared since the last call.
  bool take_administered() { return std::exchange(administered_, false); }
  // Returns the guard's reason if the guard stopped the statement, and otherwise `error`.
  Error explain(const Error& error) const { return reason_.value_or(error); }

 private:
  bool allows(const storage::Sandbox::Action& action);
  bool expired();
  std::optional<Error> refuse_table(int action, std::string_view name, std::string_view column);

  sqlite3* db_ = nullptr;
  Schema* schema_ = nullptr;
  bool agreed_ = false;
  bool entered_ = false;
  bool administers_ = false, administered_ = false;
  const Recorder* recorder_ = nullptr;
  std::vector<std::string> updated_;
  const Duration time_max_;
  Duration deadline_{};  // a time on the steady clock
  std::optional<Error> reason_;
};

}  // namespace dunlin::tables
