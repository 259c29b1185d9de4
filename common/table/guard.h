#pragma once

#include <sqlite3.h>

#include <optional>
#include <string_view>

#include "common/base/time.h"
#include "dunlin/result.h"

struct sqlite3_session;

namespace dunlin::table {

// Watches the statements of users: they may read, and may write rows of users' tables, but nothing
// else. Stops statements that take too long or change too much.
class Guard {
 public:
  // `time_max` is for all statements between enter() and leave().
  explicit Guard(Duration time_max) : time_max_(time_max) {}

  // Watches the connection, which must not outlive the guard, and limits the size of its values.
  void install(sqlite3* db);

  // Treats all statements as a user's until leave(). `session` records their changes.
  void enter(sqlite3_session* session);
  void leave() { session_ = nullptr; }
  // Returns the guard's reason if the guard stopped the statement, and otherwise `error`.
  Error explain(const Error& error) const { return reason_.value_or(error); }

 private:
  static int authorize(void* guard, int action, const char* first, const char* second,
                       const char* schema, const char* trigger);
  static int progress(void* guard);
  const char* refuse(int action, std::string_view first, std::string_view second) const;

  sqlite3_session* session_ = nullptr;
  const Duration time_max_;
  Duration deadline_{};  // of a steady clock
  std::optional<Error> reason_;
};

}  // namespace dunlin::table
