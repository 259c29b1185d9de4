#include "common/tables/guard.h"

namespace dunlin::tables {

namespace {

constexpr int kValueBytesMax = 32 << 20;
// The limit for values and rows in a user's statement, which bounds the time of one function call.
constexpr int kUserValueBytesMax = 1 << 20;
// Limits LIKE patterns, because matching time may grow with pattern length times text length.
constexpr int kPatternBytesMax = 100;
constexpr std::size_t kRecordedMax = 16 << 20;  // limit on the bytes of recorded changes

std::string_view view(const char* text) {
  return text == nullptr ? "" : text;
}

}  // namespace

Error needs_administrator(const Table& table) {
  return {Errc::untrusted, "a change of " + table.name + " needs an administrator"};
}

Duration steady_time() {
  return std::chrono::duration_cast<Duration>(std::chrono::steady_clock::now().time_since_epoch());
}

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

void Guard::install(storage::Sandbox& sandbox, Schema& schema) {
  using Access = storage::Sandbox::Access;
  db_ = sandbox.raw();
  schema_ = &schema;
  sandbox.set_rules({.value_bytes_max = kValueBytesMax,
                     .pattern_bytes_max = kPatternBytesMax,
                     .access = [this] { return entered_ ? Access::write : Access::own; },
                     .allows = std::bind_front(&Guard::allows, this),
                     .expired = [this] { return expired(); }});
}

bool Guard::expired() {
  if (!entered_) return false;
  if (steady_time() > deadline_) {
    reason_ = Error{Errc::timeout, "the statement takes too long"};
  } else if (recorder_ != nullptr && recorder_->bytes() > kRecordedMax) {
    reason_ = Error{Errc::too_large,
                    "the statement changes too many rows; write at most 1000 in a transaction"};
  }
  return reason_.has_value();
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

std::optional<Error> Guard::refuse_table(int action, std::string_view name,
                                         std::string_view column) {
  if (action != SQLITE_INSERT && action != SQLITE_UPDATE && action != SQLITE_DELETE) return {};
  const Table* const table = schema_->find_name(name);
  if (table == nullptr) return {};
  if (table->is_administered()) {
    if (!administers_) return needs_administrator(*table);
    administered_ = true;
  }
  if (table->definition.agreed() != agreed_) return agreed_ ? mixes_tables() : needs_consensus();
  if (!agreed_ || column != kRevisionColumn) return {};
  return Error{Errc::invalid_argument,
               "the gateway sets the revision; end the statement with IF REVISION to compare it"};
}

bool Guard::allows(const storage::Sandbox::Action& action) {
  const std::string_view table = view(action.first), column = view(action.second);
  std::optional<Error> error = action.refusal != nullptr
                                   ? Error{Errc::invalid_argument, action.refusal}
                                   : refuse_table(action.code, table, column);
  if (action.code == SQLITE_UPDATE && schema_->find_name(table) != nullptr)
    updated_.emplace_back(column);
  if (!error) return true;
  reason_ = std::move(error);
  return false;
}

}  // namespace dunlin::tables
