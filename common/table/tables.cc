#include "common/table/tables.h"

#include <limits>

#include "common/base/sha256.h"
#include "common/codec/varint.h"
#include "common/log/limits.h"
#include "common/storage/set_aside.h"
#include "common/table/describe.h"
#include "common/table/folder.h"

namespace dunlin::table {

namespace {

// Every node has these tables from the start. Never change a definition: its hash is its identity.
// common/doc/management.md explains the tables whose names begin with fleet_.
constexpr const char* kBuiltIn[] = {
    "CREATE TABLE kv(key TEXT PRIMARY KEY, value)",
    "CREATE TABLE fleet_settings(scope TEXT, key TEXT, value TEXT, asked_by TEXT, time INTEGER,"
    " PRIMARY KEY(scope, key)) WRITERS operator",
    "CREATE TABLE fleet_rules(name TEXT PRIMARY KEY, condition TEXT, scope TEXT DEFAULT 'fleet',"
    " tell TEXT, switch TEXT, asked_by TEXT, time INTEGER) WRITERS operator",
    "CREATE TABLE fleet_alerts(rule TEXT, node TEXT, channel TEXT, state TEXT, condition TEXT,"
    " judge TEXT, episode INTEGER, count INTEGER, began INTEGER, ended INTEGER, value TEXT,"
    " gateway TEXT, time INTEGER, PRIMARY KEY(rule, node, channel))"
    " WRITERS gateways MERGE versions",
    "CREATE TABLE fleet_replacements(old_node TEXT PRIMARY KEY, new_node TEXT, name TEXT,"
    " asked_by TEXT, time INTEGER) WRITERS operator",
    "CREATE TABLE fleet_commands(id TEXT, scope TEXT, name TEXT, argument TEXT, expires INTEGER,"
    " asked_by TEXT, time INTEGER, PRIMARY KEY(id, scope)) WRITERS operator",
    "CREATE TABLE fleet_rollouts(id TEXT PRIMARY KEY, scope TEXT, class TEXT, version TEXT,"
    " manifest TEXT, first_percent REAL, failures_percent REAL, healthy_for INTEGER,"
    " return_after INTEGER, stopped TEXT, asked_by TEXT, time INTEGER) WRITERS operator"};
constexpr std::uint64_t kFoldRowsMax = 1000;  // rows to apply in one transaction, about 10 ms
// Local statements cannot grow a table beyond this many columns.
constexpr std::size_t kOwnColumnsMax = 500;

// Refuses a local definition whose name is taken. Only definitions from different nodes may share a
// name.
Result<void> check_own(Schema& schema, const Definition& definition) {
  if (const auto* table = std::get_if<TableDefinition>(&definition)) {
    const Table* known = schema.find_name(table->name);
    if (known == nullptr || known->id == id_of(definition)) return {};
    return {Errc::exists, "the table '" + table->name + "' exists with another key, MERGE or " +
                              (table->agreed() ? "CHECK" : "WRITERS")};
  }
  const auto* column = std::get_if<ColumnDefinition>(&definition);
  const Table* owner = column == nullptr ? nullptr : schema.find(column->table);
  if (owner == nullptr) return {};
  const std::optional<std::size_t> known = owner->column(column->name);
  if (known && owner->sql_columns[*known].id != id_of(definition)) {
    return {Errc::exists, "the column '" + owner->name + "." + column->name +
                              "' exists with another type, rule or DEFAULT"};
  }
  if (!known && owner->columns.size() >= kOwnColumnsMax) {
    return {Errc::invalid_argument, owner->name + " has 500 columns already"};
  }
  return {};
}

}  // namespace

Tables::~Tables() = default;

Result<std::unique_ptr<Tables>> Tables::open(const std::string& path, const Author& self,
                                             Duration write_time_max) {
  Result<std::unique_ptr<Store>> store = Store::open(path);
  if (!store.ok() && store.error().code == Errc::corrupt) {
    DUNLIN_TRY(storage::set_aside(path));
    store = Store::open(path);
  }
  if (!store.ok()) return store.error();
  std::unique_ptr<Tables> tables(new Tables(*std::move(store), self, write_time_max));
  DUNLIN_TRY(tables->prepare());
  return tables;
}

std::int64_t Tables::Ids::next() {
  constexpr int kLogBits = 21;
  last = std::max(last + 1, static_cast<std::uint64_t>(std::max<UtcMicros>(now, 0)) >> 10);
  return static_cast<std::int64_t>((last << kLogBits | log) &
                                   std::numeric_limits<std::int64_t>::max());
}

Result<void> Tables::prepare() {
  const Hash hash = sha256(log_id_bytes(self_.log));
  ids_.log = load_le64(hash.data()) & 0x1fffff;
  sqlite3* db = store_->db().raw();
  const auto next_id = [](sqlite3_context* context, int, sqlite3_value**) {
    sqlite3_result_int64(context, static_cast<Ids*>(sqlite3_user_data(context))->next());
  };
  if (sqlite3_create_function(db, "dunlin_id", 0, SQLITE_UTF8 | SQLITE_INNOCUOUS, &ids_, next_id,
                              nullptr, nullptr) != SQLITE_OK) {
    return storage::sqlite_error(db, "cannot add dunlin_id()");
  }
  DUNLIN_TRY(guard_.install(store_->db(), store_->schema()));
  DUNLIN_TRY(begin(Scope::structure));
  DUNLIN_TRY(store_->number_of(self_.log));
  for (const char* const sql : kBuiltIn) {
    DUNLIN_ASSIGN(const std::vector<Definition> definitions, parse_definitions(sql, {}));
    for (const Definition& definition : definitions)
      DUNLIN_TRY(store_->schema().add(definition, 0));
  }
  const Result<void> done = transaction_->commit();
  transaction_.reset();
  return done;
}

Result<bool> Tables::building() {
  DUNLIN_ASSIGN(const std::int64_t rows,
                store_->db().query_integer("SELECT count(*) FROM dunlin_building"));
  return rows > 0;
}

Result<void> Tables::begin(Scope scope) {
  if (transaction_) return {Errc::backpressure, "another write to the tables is not finished"};
  DUNLIN_ASSIGN(storage::Transaction transaction, storage::Transaction::begin(store_->db()));
  transaction_.emplace(std::move(transaction));
  scope_ = scope;
  (void)store_->take_events();  // drop the events of a rolled-back transaction
  return {};
}

Result<void> Tables::check_complete() const {
  if (!missed_) return {};
  return {Errc::backpressure, "the tables lack entry " + std::to_string(*missed_) +
                                  " of the own log, because its commit failed; fold it first"};
}

void Tables::roll_back() {
  if (!transaction_) return;
  transaction_.reset();
  if (scope_ == Scope::restatement) restating_ = {};  // abandon the incomplete snapshot
  if (scope_ != Scope::structure) return;
  statements_.clear();
  (void)store_->reload();
}

Result<void> Tables::commit(Seq seq) {
  if (!transaction_) return {Errc::invalid_argument, "no write to commit"};
  Result<LogCursor> cursor = store_->cursor(self_.log);
  Result<void> done;
  if (cursor.ok()) {
    cursor->taken.insert({seq, seq});
    cursor->bytes = op_bytes_ ? cursor->bytes + *op_bytes_ : 0;
    done = store_->set_cursor(self_.log, *cursor);
  } else {
    done = cursor.error();
  }
  if (done.ok()) done = transaction_->commit();
  if (!done.ok()) {
    // The entry is in the log but not in the tables. Block writes until fold() applies it, or else
    // the next write would compute counter totals without this entry's increments.
    missed_ = seq;
    roll_back();
    return done;
  }
  committed();
  return {};
}

void Tables::committed() {
  transaction_.reset();
  for (const Event& event : store_->take_events()) {
    if (on_event_) on_event_(event);
  }
}

SqlResult Tables::describe(const Written& written) {
  SqlResult result{{"table", "key", "change"}, {}};
  const Result<Change> change = decode_change(written.op ? ByteView(written.op->cbor) : ByteView());
  if (!change.ok()) return result;  // nothing changed
  for (const RowText& row : table::describe(*change, self_, store_->schema()))
    result.rows.push_back({row.table, row.key, row.change});
  return result;
}

Result<Written> Tables::finish(const Result<Change>& change) {
  if (!change.ok()) return roll_back(), change.error();
  Written written;
  for (const Change::Part& part : change->parts) written.rows += part.rows.size();
  if (written.rows == 0 && change->definitions.empty()) return roll_back(), written;
  written.op = encode_change(*change);
  op_bytes_ = written.op->cbor.size();
  constexpr std::size_t kRoomToRestate = 128;
  if (written.op->cbor.size() > kEntryOpsBytesMax - kRoomToRestate) {
    roll_back();
    return Error{Errc::too_large, "the write takes " + std::to_string(written.op->cbor.size()) +
                                      " bytes; split what takes more than 47 KiB"};
  }
  return written;
}

Result<Written> Tables::define(std::string_view sql, UtcMicros now) {
  if (!self_.may_define) return {Errc::untrusted, "this node may not define tables"};
  DUNLIN_TRY(check_complete());
  DUNLIN_TRY(begin(Scope::structure));
  return finish(apply_definitions(sql, now));
}

Result<Change> Tables::apply_definitions(std::string_view sql, UtcMicros now) {
  Schema& schema = store_->schema();
  Change change{.time = std::max<UtcMicros>(now, 1)};
  statements_.clear();
  for (const std::string_view statement : split_statements(sql)) {
    DUNLIN_ASSIGN(const std::vector<Definition> definitions,
                  parse_definitions(statement, schema.known()));
    for (const Definition& definition : definitions) {
      DUNLIN_TRY(check_own(schema, definition));
      DUNLIN_ASSIGN(const std::optional<UtcMicros> known, schema.time_of(id_of(definition)));
      // Skip a definition that exists already, so that its creation time stays the same on all
      // nodes.
      if (known) continue;
      if (schema.is_agreed(definition) != rehearsing_)
        return rehearsing_ ? mixes_tables() : needs_consensus();
      DUNLIN_TRY(schema.add(definition, change.time));
      change.definitions.push_back({definition, change.time});
    }
  }
  store_->note(Event::Kind::schema, self_.log.node.to_string());
  return change;
}

Result<Written> Tables::adopt(const Change& change) {
  DUNLIN_TRY(check_complete());
  DUNLIN_TRY(begin(change.definitions.empty() ? Scope::rows : Scope::structure));
  if (!change.definitions.empty()) statements_.clear();
  const UnknownOp op = encode_change(change);
  const Result<Folder::Outcome> outcome = Folder(*store_, self_).fold({.cbor = op.cbor});
  if (!outcome.ok()) return finish(outcome.error());
  if (*outcome == Folder::Outcome::folded) return finish(change);
  return finish(Error{Errc::malformed, "a row or a definition does not fit its table"});
}

Result<Written> Tables::restate(const RestatePolicy& policy) {
  DUNLIN_TRY(check_complete());
  if (!restating()) {
    DUNLIN_ASSIGN(const LogCursor own, store_->cursor(self_.log));
    if (own.bytes < std::max(policy.bytes_min, restating_.measure_at)) return Written{};
    restating_ = {.pass = std::make_unique<Restatement>(*store_, self_)};
  }
  DUNLIN_TRY(begin(Scope::restatement));
  Result<std::optional<UnknownOp>> op = restate_step(policy);
  if (!op.ok()) return roll_back(), op.error();
  if (!*op) transaction_.reset();
  return Written{*std::move(op)};
}

Result<std::optional<UnknownOp>> Tables::restate_step(const RestatePolicy& policy) {
  if (restating_.first > 0 && restating_.pass->done()) {
    op_bytes_.reset();
    return std::optional(restated_op(std::exchange(restating_, {}).first));
  }
  DUNLIN_ASSIGN(std::optional<UnknownOp> op, restating_.pass->step());
  op_bytes_ = op ? op->cbor.size() : 0;
  if (restating_.first > 0) return op;
  restating_.bytes += *op_bytes_;
  if (restating_.pass->done()) {
    DUNLIN_ASSIGN(const LogCursor own, store_->cursor(self_.log));
    const std::uint64_t worth_at = policy.times * restating_.bytes;
    if (own.bytes < worth_at) {
      restating_ = {.measure_at = std::max(worth_at, own.bytes + own.bytes / 4)};
    } else {
      // Start writing the snapshot. It is built from the tables, so it can replace only those log
      // entries that the tables already contain.
      restating_ = {std::make_unique<Restatement>(*store_, self_), own.taken.first_absent(1)};
    }
  }
  return std::optional<UnknownOp>();
}

Result<Folded> Tables::fold(const Author& author, std::uint64_t rollbacks,
                            std::span<const Entry> entries) {
  DUNLIN_TRY(begin(Scope::structure));
  Folded folded;
  const auto all = [&]() -> Result<void> {
    DUNLIN_ASSIGN(LogCursor cursor, store_->cursor(author.log));
    if (!cursor.taken.empty() && cursor.rollbacks != rollbacks) {
      return {Errc::revoked, "entries of " + author.log.to_string() +
                                 " were replaced, so the tables must be built again"};
    }
    cursor.rollbacks = rollbacks;
    DUNLIN_TRY(fold_entries(author, entries, cursor, folded));
    DUNLIN_TRY(store_->set_cursor(author.log, cursor));
    return transaction_->commit();
  }();
  if (!all.ok()) return roll_back(), all.error();
  committed();
  if (folded.defined) statements_.clear();
  if (missed_ && author.log == self_.log && folded.taken.contains(*missed_)) missed_.reset();
  return folded;
}

Result<void> Tables::fold_entries(const Author& author, std::span<const Entry> entries,
                                  LogCursor& cursor, Folded& folded) {
  IntervalSet& taken = cursor.taken;
  Folder folder(*store_, author);
  for (const Entry& entry : entries) {
    if (folder.looked_at() >= kFoldRowsMax) {
      folded.more = true;
      break;
    }
    ++folded.next;
    if (const auto restatement = restatement_of(entry); restatement && !taken.contains(entry.seq)) {
      // This entry marks the end of a snapshot. Once the whole snapshot is applied, all earlier
      // entries of the log count as applied too, because the snapshot replaces them.
      if (taken.first_absent(restatement->first) < entry.seq) continue;
      taken.insert({1, entry.seq});
      cursor.bytes = 0;
    }
    bool waits = false;
    for (const Op& op : entry.ops) {
      const std::optional<ChangeBytes> change = change_in(op);
      if (!change || taken.contains(entry.seq)) continue;
      cursor.bytes += change->cbor.size();
      DUNLIN_ASSIGN(const Folder::Outcome outcome, folder.fold(*change));
      folded.refused += outcome == Folder::Outcome::refused ? 1U : 0U;
      waits = waits || outcome == Folder::Outcome::waits;
    }
    folded.waiting += waits ? 1U : 0U;
    if (waits) continue;
    taken.insert({entry.seq, entry.seq});
    folded.taken.insert({entry.seq, entry.seq});
  }
  folded.rows = folder.rows();
  folded.defined = folder.defined();
  return {};
}

}  // namespace dunlin::table
