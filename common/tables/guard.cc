#include "common/tables/guard.h"

#include "common/storage/sandbox.h"
#include "common/storage/slow_functions.h"

namespace dunlin::table {

namespace {

// Number of SQLite VM instructions between calls of the progress handler. It is low because one
// instruction on a long string may take milliseconds.
constexpr int kOperationsEach = 100;
constexpr int kValueBytesMax = 32 << 20;
// The limit for values and rows in a user's statement, which bounds the time of one function call.
constexpr int kUserValueBytesMax = 1 << 20;
// Limits LIKE patterns, because matching time may grow with pattern length times text length.
constexpr int kPatternBytesMax = 100;
constexpr std::size_t kRecordedMax = 16 << 20;  // limit on the bytes of recorded changes

constexpr const char* kOnlyRows =
    "a write has INSERT, UPDATE, DELETE, SELECT, CREATE, ALTER TABLE and DROP only";

Duration steady_time() {
  return std::chrono::duration_cast<Duration>(std::chrono::steady_clock::now().time_since_epoch());
}

std::string_view view(const char* text) {
  return text == nullptr ? "" : text;
}

}  // namespace

Error needs_consensus() {
  return {
      Errc::unsupported,
      "agreed tables need a gateway with [consensus] for this statement, and nothing was written;"
      " on a gateway, add [consensus] to its configuration; from an agent, send it to one with "
      "POST /v1/sql",
      kNeedsConsensus};
}

Error mixes_tables() {
  return {Errc::invalid_argument,
          "a write that has IF REVISION or changes an agreed table cannot change other tables"};
}

Result<void> Guard::install(storage::Connection& connection, Schema& schema) {
  sqlite3* const db = connection.raw();
  db_ = db;
  schema_ = &schema;
  sqlite3_set_authorizer(db, authorize, this);
  sqlite3_progress_handler(db, kOperationsEach, progress, this);
  sqlite3_limit(db, SQLITE_LIMIT_LENGTH, kValueBytesMax);
  sqlite3_limit(db, SQLITE_LIMIT_LIKE_PATTERN_LENGTH, kPatternBytesMax);
  return storage::limit_slow_functions(connection, [this] { return expired(); });
}

bool Guard::expired() {
  if (!entered_ || steady_time() <= deadline_) return false;
  reason_ = Error{Errc::timeout, "the statement takes too long"};
  return true;
}

void Guard::enter(const Recorder* recorder, bool agreed) {
  agreed_ = agreed;
  recorder_ = recorder;
  deadline_ = steady_time() + time_max_;
  reason_.reset();
  resume();
}

void Guard::resume() {
  entered_ = true;
  sqlite3_limit(db_, SQLITE_LIMIT_LENGTH, kUserValueBytesMax);
}

void Guard::leave() {
  entered_ = false;
  recorder_ = nullptr;
  sqlite3_limit(db_, SQLITE_LIMIT_LENGTH, kValueBytesMax);
}

const char* Guard::refuse(int action, std::string_view first) const {
  const bool internal = first.starts_with("dunlin_");
  switch (action) {
    case SQLITE_SELECT:
    case SQLITE_RECURSIVE:
    case SQLITE_FUNCTION:
      return nullptr;
    case SQLITE_READ:
      return internal ? "tables whose names begin with dunlin_ are internal" : nullptr;
    case SQLITE_INSERT:
    case SQLITE_UPDATE:
    case SQLITE_DELETE:
      // SQLite asks to update sqlite_master when a statement uses json_each(), but writes nothing.
      // Allowing that is safe, because SQLite itself refuses real updates of that table.
      if (action == SQLITE_UPDATE && first == "sqlite_master") return nullptr;
      // This also refuses schema changes, which begin with a write to sqlite_master.
      if (first.starts_with("sqlite_")) return kOnlyRows;
      return internal || first == "conflicts" ? "this table is read-only" : nullptr;
    case SQLITE_PRAGMA:
      return "a write has no PRAGMA but foreign_keys; `SELECT * FROM orphans` replaces "
             "foreign_key_check, and `dunlin migrate` replaces user_version";
    case SQLITE_TRANSACTION:
    case SQLITE_SAVEPOINT:
      return "a write is one transaction already; leave out ROLLBACK and SAVEPOINT, or try "
             "--dry-run";
    default:
      return kOnlyRows;
  }
}

std::optional<Error> Guard::refuse_table(int action, std::string_view name,
                                         std::string_view column) const {
  if (action != SQLITE_INSERT && action != SQLITE_UPDATE && action != SQLITE_DELETE) return {};
  const Table* const table = schema_->find_name(name);
  if (table == nullptr) return {};
  if (table->definition.agreed() != agreed_) return agreed_ ? mixes_tables() : needs_consensus();
  if (!agreed_ || column != kRevisionColumn) return {};
  return Error{Errc::invalid_argument,
               "the gateway sets the revision; end the statement with IF REVISION to compare it"};
}

int Guard::authorize(void* guard, int action, const char* first, const char* second, const char*,
                     const char*) {
  auto& self = *static_cast<Guard*>(guard);
  if (!storage::sandbox_allows(action, second)) return SQLITE_DENY;
  if (!self.entered_) return SQLITE_OK;
  const char* reason = self.refuse(action, view(first));
  std::optional<Error> error = reason != nullptr
                                   ? Error{Errc::invalid_argument, reason}
                                   : self.refuse_table(action, view(first), view(second));
  if (action == SQLITE_UPDATE && self.schema_->find_name(view(first)) != nullptr)
    self.updated_.emplace_back(view(second));
  if (!error) return SQLITE_OK;
  self.reason_ = std::move(error);
  return SQLITE_DENY;
}

int Guard::progress(void* guard) {
  auto& self = *static_cast<Guard*>(guard);
  if (!self.entered_) return 0;
  if (!self.expired() && self.recorder_ != nullptr && self.recorder_->bytes() > kRecordedMax) {
    self.reason_ =
        Error{Errc::too_large,
              "the statement changes too many rows; write at most 1000 in a transaction"};
  }
  return self.reason_ ? 1 : 0;
}

}  // namespace dunlin::table
