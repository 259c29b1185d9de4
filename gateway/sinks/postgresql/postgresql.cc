// The output PostgreSQL (docs/reference/sinks.md). Rows and cursors change in one transaction.
#include <algorithm>
#include <sstream>

#include "common/base/net/host_port.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/query/output/format_table.h"
#include "common/security/private_file.h"
#include "common/storage/row_values.h"
#include "gateway/remote_server.h"
#include "gateway/sinks/output.h"
#include "gateway/sinks/postgresql/stream_table.h"

namespace dunlin::gateway {

namespace {

constexpr char kPgBookkeeping[] = R"sql(
CREATE TABLE IF NOT EXISTS @dunlin_cursors (
  node text, epoch text, track bigint, dunlin_entries int8multirange NOT NULL,
  PRIMARY KEY (node, epoch, track)) WITH (fillfactor = 50);
CREATE TABLE IF NOT EXISTS @dunlin_feeders (
  id text PRIMARY KEY, beats bigint NOT NULL, seen timestamptz NOT NULL, filter text NOT NULL,
  behind boolean NOT NULL);
CREATE TABLE IF NOT EXISTS @dunlin_fields (
  stream text, field text, unit text, table_name text NOT NULL, column_name text NOT NULL,
  PRIMARY KEY (stream, field, unit));
CREATE TABLE IF NOT EXISTS @dunlin_replaced (
  node text, epoch text, track bigint, seq bigint, readings bigint NOT NULL,
  PRIMARY KEY (node, epoch, track, seq));
CREATE TABLE IF NOT EXISTS @dunlin_corrections (feeder text PRIMARY KEY, followed text NOT NULL);
)sql";

// Returns the values of the columns node, epoch and track.
std::string pg_log(const LogId& log) {
  const std::string text = log.to_string();
  return "'" + text.substr(0, 32) + "', '" + text.substr(33, 16) + "', " +
         std::to_string(storage::stored(log.track.value)) + "::bigint";
}

// Returns a VALUES list with the columns of dunlin_cursors.
std::string pg_values(const Entries& entries) {
  std::string values;
  for (const auto& [log, set] : entries) {
    values += (values.empty() ? "VALUES (" : ", (") + pg_log(log) + ", '{";
    for (const Interval& part : set.intervals()) {
      values += (values.back() == '{' ? "[" : ",[") + std::to_string(part.first) + "," +
                std::to_string(part.last) + "]";
    }
    values += "}'::int8multirange)";
  }
  return values;
}

// Returns a condition that holds if the row `t` belongs to one of the entries.
std::string pg_of_entries(const Entries& entries) {
  std::string nodes;
  for (const auto& [log, set] : entries)
    nodes += (nodes.empty() ? "'" : ", '") + log.node.to_string() + "'";
  return "t.node IN (" + nodes + ") AND EXISTS (SELECT FROM (" + pg_values(entries) +
         ") v (node, epoch, track, entries) WHERE (t.node, t.epoch, t.track) ="
         " (v.node, v.epoch, v.track) AND v.entries @> t.seq)";
}

// Reads the columns node, epoch and track at the start of a row.
Result<LogId> log_of_row(const std::vector<std::string>& row) {
  const Result<NodeId> node = NodeId::from_string(row.at(0));
  const auto epoch = number_from<std::uint64_t>(row.at(1), 16);
  const auto track = number_from<std::int64_t>(row.at(2));
  if (!node.ok() || !epoch || !track)
    return {Errc::corrupt, "PostgreSQL has a row with an invalid node, epoch or track"};
  return LogId{*node, {*epoch}, {storage::loaded(*track)}};
}

class Postgres final : public Output {
 public:
  Postgres(std::unique_ptr<PgConnection> db, std::string schema, OutputUser user)
      : db_(std::move(db)), schema_(std::move(schema)), user_(std::move(user)) {}

  Result<Heartbeat> heartbeat(bool behind) override;
  Result<std::optional<Entries>> cursors(const std::vector<LogId>& logs) override;
  Result<Refused> write(const Batch& batch) override;
  Result<void> erase(const Entries& entries) override;
  Result<void> write_table(const TableCopy& table) override;
  Result<bool> update_table(const TableCopy& table, const std::set<SqlValues>& keys) override;
  Result<void> remove_table(const std::string& name) override;
  Result<Refused> replace(const Batch& batch, const std::set<std::string>& streams) override;
  Result<bool> remove(const Selection& selection, const FieldNames& only) override {
    return PgStreamTable(*db_, pg_name(schema_), selection.stream)
        .remove_rows(selection, pg_of_entries(selection.entries), only);
  }
  Result<std::optional<TimeSpan>> find(const Selection& selection) override {
    return PgStreamTable(*db_, pg_name(schema_), selection.stream)
        .find(selection, pg_of_entries(selection.entries));
  }
  Result<std::optional<Notes>> followed() override;
  Result<bool> set_followed(const std::string& text) override;
  Result<std::optional<Counts>> count(const Entries& entries) override;
  Result<std::vector<Line>> series(const series::Archive::Question& question) override {
    return PgStreamTable(*db_, pg_name(schema_), question.stream).series(question);
  }

 private:
  std::string table(const std::string& name) const {
    return pg_name(schema_) + "." + pg_name(name);
  }
  std::string copy_of(const std::string& name) const { return table("table_" + identifier(name)); }
  // Deletes the rows of a copy that meet a condition, and adds the given rows.
  Result<void> replace_rows(const TableCopy& copy, const std::string& condition);
  Result<void> create_bookkeeping();
  // Creates a table without columns if it is missing. Fails if a user has made one of this name.
  Result<void> create_own_table(const std::string& name);
  // `removal` is SQL that deletes the rows that the batch replaces; "" if its entries are new.
  Result<void> try_write(const Batch& batch, const std::string& removal);
  Result<Refused> store(const Batch& batch, const std::string& removal);
  Result<std::vector<std::string>> stream_tables();

  const std::unique_ptr<PgConnection> db_;
  const std::string schema_;
  const OutputUser user_;
  std::optional<std::int64_t> heartbeats_;  // the count of heartbeats in our row of dunlin_feeders
  std::map<std::string, PgStreamTable> streams_;
};

Result<void> Postgres::create_bookkeeping() {
  // Look for the schema first. CREATE SCHEMA IF NOT EXISTS needs a privilege even if it exists.
  DUNLIN_ASSIGN(const auto found,
                db_->run(db_->begin_change(pg_name(schema_)) + "SELECT to_regnamespace(" +
                         pg_literal(pg_name(schema_)) + ")"));
  const bool exists = !found.empty() && !found.back().at(0).empty();
  std::string sql = exists ? "" : "CREATE SCHEMA " + pg_name(schema_) + ";";
  for (const char c : std::string_view(kPgBookkeeping))
    sql += c == '@' ? pg_name(schema_) + "." : std::string(1, c);
  DUNLIN_TRY(db_->run(sql + "COMMIT"));
  return {};
}

// Counts our heartbeats in a row of dunlin_feeders. An unexpected count reveals that the database
// was restored from a backup, even if the connection has survived the restore.
Result<Output::Heartbeat> Postgres::heartbeat(bool behind) {
  if (!heartbeats_) {
    DUNLIN_ASSIGN(const auto found,
                  db_->run("SELECT 1 WHERE to_regclass(" + pg_literal(table("dunlin_corrections")) +
                           ") IS NOT NULL"));
    if (found.empty()) DUNLIN_TRY(create_bookkeeping());
  }
  const std::string feeders = table("dunlin_feeders"), self = pg_literal(user_.writer);
  DUNLIN_ASSIGN(const auto others,
                db_->run("SELECT id, behind, filter FROM " + feeders + " WHERE id <> " + self +
                         " AND abs(extract(epoch FROM now() - seen)) < " +
                         std::to_string(kWriterTimeout.count())));
  Heartbeat heartbeat;
  for (const auto& row : others) {
    if (row.at(2) != user_.filter)
      return {Errc::config, "the sink " + query::printable(row.at(0)) +
                                " feeds this schema for another fleet, or with another filter; use "
                                "the same filter, or another schema"};
    heartbeat.others.push_back({row.at(0), row.at(1) == "t"});
  }
  DUNLIN_ASSIGN(
      const auto counted,
      db_->run("SET LOCAL synchronous_commit = off; INSERT INTO " + feeders + " AS f VALUES (" +
               self + ", 1, now(), " + pg_literal(user_.filter) + (behind ? ", true" : ", false") +
               ") ON CONFLICT (id) DO UPDATE SET (beats, seen, filter, behind) ="
               " (f.beats + 1, now(), excluded.filter, excluded.behind) RETURNING beats"));
  const auto beats = number_from<std::int64_t>(counted.empty() ? "" : counted[0].at(0));
  if (!beats) return {Errc::corrupt, "PostgreSQL did not count the sink's heartbeat"};
  heartbeat.rewound = heartbeats_ && *beats != *heartbeats_ + 1;
  heartbeats_ = beats;
  if (heartbeat.rewound) {
    streams_.clear();
    DUNLIN_TRY(create_bookkeeping());  // the backup may be older than one of the tables
  }
  for (const auto& [stream, its] : streams_) {
    if (heartbeat.problem.empty()) heartbeat.problem = its.problem();
  }
  return heartbeat;
}

Result<std::optional<Entries>> Postgres::cursors(const std::vector<LogId>& logs) {
  std::string only;
  for (const LogId& log : logs) only += (only.empty() ? "(" : ", (") + pg_log(log) + ")";
  DUNLIN_ASSIGN(
      const auto rows,
      db_->run("SELECT node, epoch, track, lower(part), upper(part) - 1 FROM " +
               table("dunlin_cursors") + ", unnest(dunlin_entries) part" +
               (only.empty() ? "" : " WHERE (node, epoch, track) IN (VALUES " + only + ")")));
  Entries entries;
  for (const auto& row : rows) {
    DUNLIN_ASSIGN(const LogId log, log_of_row(row));
    const Interval part{number_from<Seq>(row.at(3)).value_or(0),
                        number_from<Seq>(row.at(4)).value_or(0)};
    if (part.first < 1 || part.first > part.last || part.last > kSeqMax)
      return {Errc::corrupt,
              "the table dunlin_cursors has an invalid range for " + log.to_string()};
    entries[log].insert(part);
  }
  return std::optional(std::move(entries));
}

Result<void> Postgres::try_write(const Batch& batch, const std::string& removal) {
  for (const auto& [stream, blocks] : batch.streams)
    DUNLIN_TRY(
        streams_.try_emplace(stream, *db_, pg_name(schema_), stream).first->second.prepare(blocks));
  std::string begin = "BEGIN;" + removal;
  for (const auto& [stream, blocks] : batch.streams)
    DUNLIN_TRY(streams_.at(stream).copy(blocks, std::exchange(begin, "")));
  // Add the entries to the cursors. If a cursor already has one of them, the CASE gives NULL. That
  // violates the column's NOT NULL constraint, and rolls back the whole transaction. Replaced
  // entries must be in the cursors already.
  const std::string fits = removal.empty() ? "NOT c.dunlin_entries &&" : "c.dunlin_entries @>";
  const auto committed = db_->run(
      begin + "INSERT INTO " + table("dunlin_cursors") + " AS c " + pg_values(batch.entries) +
      " ON CONFLICT (node, epoch, track) DO UPDATE SET dunlin_entries = CASE WHEN " + fits +
      " excluded.dunlin_entries THEN c.dunlin_entries + excluded.dunlin_entries END; COMMIT");
  if (committed.ok()) return {};
  if (committed.error().code == Errc::invalid_argument && db_->failed_column() == "dunlin_entries")
    return {Errc::exists, "another gateway has delivered these entries"};
  return committed.error();
}

Result<Output::Refused> Postgres::write(const Batch& batch) {
  return store(batch, "");
}

// Readers see the old rows until the commit. The lock makes gateways take turns.
Result<Output::Refused> Postgres::replace(const Batch& batch,
                                          const std::set<std::string>& streams) {
  const std::string of_entries = pg_of_entries(batch.entries);
  std::string removal = "SELECT pg_advisory_xact_lock(hashtext(" + pg_literal(schema_) +
                        "), 2); DELETE FROM " + table("dunlin_replaced") + " t WHERE " +
                        of_entries + ";";
  std::set<std::string> all = streams;
  for (const auto& [stream, blocks] : batch.streams) all.insert(stream);
  TimeSpan times = span_of(batch.with_deleted);
  times = {std::min(times.first, batch.rebuilt_times.first),
           std::max(times.last, batch.rebuilt_times.last)};
  for (const std::string& stream : all) {
    // A table that is missing now may get rows from another gateway before we have the lock.
    if (const auto blocks = batch.streams.find(stream); blocks != batch.streams.end())
      DUNLIN_TRY(streams_.try_emplace(stream, *db_, pg_name(schema_), stream)
                     .first->second.prepare(blocks->second));
    DUNLIN_ASSIGN(const std::string sql,
                  PgStreamTable(*db_, pg_name(schema_), stream).removal(of_entries, times));
    removal += sql;
  }
  return store(batch, removal);
}

Result<std::optional<Output::Notes>> Postgres::followed() {
  DUNLIN_ASSIGN(const auto rows,
                db_->run("SELECT feeder, followed FROM " + table("dunlin_corrections")));
  Notes notes;
  for (const auto& row : rows) notes[row.at(0)] = row.at(1);
  return std::optional(std::move(notes));
}

Result<bool> Postgres::set_followed(const std::string& text) {
  DUNLIN_TRY(db_->run("INSERT INTO " + table("dunlin_corrections") + " VALUES (" +
                      pg_literal(user_.writer) + ", " + pg_literal(text) +
                      ") ON CONFLICT (feeder) DO UPDATE SET followed = excluded.followed"));
  return true;
}

Result<Output::Refused> Postgres::store(const Batch& batch, const std::string& removal) {
  Result<void> written = try_write(batch, removal);
  if (!written.ok() && written.error().code == Errc::invalid_argument) {
    // Read the tables' layouts again and retry once. Another gateway or a user may have changed
    // them.
    for (const auto& [stream, blocks] : batch.streams)
      if (streams_.contains(stream)) streams_.at(stream).forget();
    written = try_write(batch, removal);
  }
  if (!written.ok()) return written.error();
  return Refused{};
}

Result<std::vector<std::string>> Postgres::stream_tables() {
  DUNLIN_ASSIGN(
      const auto rows,
      db_->run("SELECT oid::regclass FROM pg_class WHERE relkind = 'p' AND relname ^@ 'stream_'"
               " AND relnamespace = to_regnamespace(" +
               pg_literal(pg_name(schema_)) + ")"));
  std::vector<std::string> tables;
  for (const auto& row : rows) tables.push_back(row.at(0));
  return tables;
}

Result<void> Postgres::erase(const Entries& entries) {
  DUNLIN_ASSIGN(std::vector<std::string> tables, stream_tables());
  tables.push_back(table("dunlin_replaced"));
  const std::string gone = " (" + pg_values(entries) +
                           ") v (node, epoch, track, entries) WHERE"
                           " (t.node, t.epoch, t.track) = (v.node, v.epoch, v.track)";
  // Update the cursors before deleting rows. The locks on the cursors keep other gateways from
  // committing readings of these logs meanwhile.
  std::string sql = "BEGIN; UPDATE " + table("dunlin_cursors") +
                    " t SET dunlin_entries = t.dunlin_entries - v.entries FROM" + gone + ";";
  for (const std::string& each : tables)
    sql += "DELETE FROM " + each + " t USING" + gone + " AND v.entries @> t.seq;";
  DUNLIN_TRY(db_->run(sql + "COMMIT"));
  return {};
}

Result<std::optional<Output::Counts>> Postgres::count(const Entries& entries) {
  DUNLIN_ASSIGN(std::vector<std::string> tables, stream_tables());
  const std::string replaced = table("dunlin_replaced");
  tables.push_back(replaced);
  Counts counts;
  for (const std::string& each : entries.empty() ? std::vector<std::string>() : tables) {
    DUNLIN_ASSIGN(const auto rows,
                  db_->run("SET LOCAL statement_timeout = '60s'; SELECT node, epoch, track, " +
                           std::string(each == replaced ? "sum(readings)" : "count(*)") + " FROM " +
                           each + " t JOIN (" + pg_values(entries) +
                           ") v (node, epoch, track, dunlin__entries) USING (node, epoch, track)"
                           " WHERE dunlin__entries @> t.seq GROUP BY 1, 2, 3"));
    for (const auto& row : rows) {
      DUNLIN_ASSIGN(const LogId log, log_of_row(row));
      counts[log] += std::strtoull(row.at(3).c_str(), nullptr, 10);
    }
  }
  return std::optional(std::move(counts));
}

void append_table_value(std::string& out, const SqlValue& value) {
  if (std::holds_alternative<std::monostate>(value)) return void(out += "\\N");
  if (const auto* bytes = std::get_if<Bytes>(&value)) return void(out += "\\\\x" + to_hex(*bytes));
  append_copy_text(out, query::plain_text(value));
}

// The types for the values of TableCopy::Type.
constexpr const char* kPgCopyTypes[] = {"bigint", "double precision", "text", "bytea", "text"};

std::string pg_type(const TableCopy::Column& column) {
  return kPgCopyTypes[static_cast<int>(column.type)];
}

std::string pg_column(const TableCopy::Column& column) {
  return is_system_column(column.name) ? column_of_field(column.name) : identifier(column.name);
}

// Returns SQL that runs `drop`, or else `instead` if a user's view depends on the dropped object.
std::string pg_drop_unless_used(const std::string& drop, const std::string& instead) {
  return "DO " +
         pg_literal("BEGIN " + drop + "; EXCEPTION WHEN dependent_objects_still_exist THEN " +
                    instead + "; END") +
         ";";
}

// Turns an error such as a lock timeout into one after which the sink goes on sending readings.
Result<void> as_copy_result(const Result<PgConnection::Rows>& done) {
  if (done.ok()) return {};
  return {done.error().code == Errc::io ? Errc::invalid_argument : done.error().code,
          done.error().context};
}

// The name has no prefix of ours, so a comment tells our table from one that we must not empty.
Result<void> Postgres::create_own_table(const std::string& name) {
  const std::string found = "to_regclass(" + pg_literal(name) + ")",
                    mark = pg_literal("Written by Dunlin");
  const std::string create = "BEGIN IF " + found + " IS NULL THEN CREATE TABLE " + name +
                             " (); COMMENT ON TABLE " + name + " IS " + mark + "; END IF; END";
  const Result<PgConnection::Rows> rows = db_->run(
      db_->begin_change(pg_name(schema_)) + "DO " + pg_literal(create) +
      "; COMMIT; SELECT starts_with(obj_description(" + found + ", 'pg_class'), " + mark + ")");
  DUNLIN_TRY(as_copy_result(rows));
  if (!rows->empty() && rows->back().at(0) == "t") return {};
  return {Errc::invalid_argument,
          "the schema has another table or view of this name; rename or drop it"};
}

Result<void> Postgres::write_table(const TableCopy& copy) {
  const std::string name = table(name_of_copy(copy));
  if (!copy.replicated) DUNLIN_TRY(create_own_table(name));
  DUNLIN_ASSIGN(
      const auto present,
      db_->run(db_->begin_change(pg_name(schema_)) + "CREATE TABLE IF NOT EXISTS " + name +
               " (); SELECT attname, atttypid::regtype FROM pg_attribute WHERE attnum > 0 AND NOT"
               " attisdropped AND attgenerated = '' AND attrelid = to_regclass(" +
               pg_literal(name) + ")"));
  std::string sql;
  std::set<std::string> kept;
  for (const auto& row : present) {
    if (row.size() != 2) continue;  // the answer to the lock
    const auto column = std::ranges::find(copy.columns, row[0], pg_column);
    // A type that the sink never uses is the user's choice, and stays.
    if (column != copy.columns.end() &&
        (row[1] == pg_type(*column) || std::ranges::count(kPgCopyTypes, row[1]) == 0)) {
      kept.insert(row[0]);
    } else {
      sql += pg_drop_unless_used("ALTER TABLE " + name + " DROP " + double_quoted(row[0]), "NULL");
    }
  }
  for (const TableCopy::Column& column : copy.columns) {
    if (!kept.contains(pg_column(column)))
      sql += "ALTER TABLE " + name + " ADD IF NOT EXISTS " + pg_name(pg_column(column)) + " " +
             pg_type(column) + ";";
  }
  DUNLIN_TRY(as_copy_result(db_->run(sql + "COMMIT")));
  return replace_rows(copy, "true");
}

Result<bool> Postgres::update_table(const TableCopy& copy, const std::set<SqlValues>& keys) {
  std::string columns, values;
  std::vector<std::string> types;
  for (const TableCopy::Column& column : copy.columns) {
    if (!column.key) continue;
    // Different keys, such as 1 and '1', may have the same text in PostgreSQL.
    if (column.type == TableCopy::Type::any) return false;
    columns += (columns.empty() ? "" : ", ") + pg_name(pg_column(column));
    types.push_back(pg_type(column));
  }
  for (const SqlValues& key : keys) {
    values += values.empty() ? "(" : ", (";
    for (std::size_t i = 0; i < key.size(); ++i) {
      const Bytes* const blob = std::get_if<Bytes>(&key[i]);
      const std::string text = blob ? "\\x" + to_hex(*blob) : query::plain_text(key[i]);
      if (!is_utf8(text) || text.find('\0') != text.npos) return false;  // may be ambiguous, too
      values += (i == 0 ? "" : ", ") + pg_literal(text) + "::" + types[i];
    }
    values += ")";
  }
  const Result<void> done = replace_rows(copy, "(" + columns + ") IN (VALUES " + values + ")");
  if (done.ok() || done.error().code == Errc::invalid_argument) return done.ok();
  return done.error();
}

Result<void> Postgres::remove_table(const std::string& name) {
  return as_copy_result(db_->run(
      db_->begin_change(pg_name(schema_)) +
      pg_drop_unless_used("DROP TABLE IF EXISTS " + copy_of(name), "DELETE FROM " + copy_of(name)) +
      "COMMIT"));
}

Result<void> Postgres::replace_rows(const TableCopy& copy, const std::string& condition) {
  const std::string name = table(name_of_copy(copy));
  std::string columns, text;
  for (const TableCopy::Column& column : copy.columns)
    columns += (columns.empty() ? "" : ", ") + pg_name(pg_column(column));
  // The lock keeps other gateways out. Readers see the old rows until the commit.
  DUNLIN_TRY(as_copy_result(db_->run(
      "BEGIN; SET LOCAL lock_timeout = '2s'; LOCK " + name + " IN EXCLUSIVE MODE; DELETE FROM " +
      name + " WHERE " + condition + "; COPY " + name + " (" + columns + ") FROM STDIN")));
  for (const SqlValues& row : copy.rows) {
    for (const SqlValue& value : row) {
      append_table_value(text, value);
      text += '\t';
    }
    text.back() = '\n';
    if (text.size() > 64 << 10) DUNLIN_TRY(db_->copy(std::exchange(text, {})));
  }
  DUNLIN_TRY(db_->copy(text));
  DUNLIN_TRY(db_->end_copy());
  DUNLIN_TRY(db_->run("COMMIT"));
  return {};
}

// Returns whether all hosts of a URL are on this machine, or nothing if the URL is invalid.
std::optional<bool> is_local_database(const std::string& url) {
  const std::unique_ptr<PQconninfoOption, decltype(&PQconninfoFree)> options(
      PQconninfoParse(url.c_str(), nullptr), PQconninfoFree);
  if (options == nullptr || !url.starts_with("postgres")) return std::nullopt;
  bool local = true;
  for (const PQconninfoOption* option = options.get(); option->keyword != nullptr; ++option) {
    if (option->val == nullptr || !std::string_view(option->keyword).starts_with("host")) continue;
    std::istringstream hosts(option->val);
    for (std::string host; std::getline(hosts, host, ',');)
      local = local && (host.starts_with('/') || HostPort{host}.is_loopback());
  }
  return local;
}

}  // namespace

OutputConfig read_postgresql(config::Table& table, Duration timeout) {
  const std::string url = table.required_text("url"), schema = table.text("schema", "dunlin");
  const std::optional<bool> local = is_local_database(url);
  if (!local && !url.empty())
    table.add_error("url", "should look like postgresql://user@host/database");
  if (identifier(schema) != schema)
    table.add_error("schema", "should have 1 to 48 letters, digits, '_' or '-'");
  const bool plain =
      table.boolean("plain", false) || (local.value_or(false) && !table.has("ca_file"));
  if (plain && table.has("ca_file")) table.add_error("ca_file", "has no effect with plain = true");
  const std::string authorities = security::find_private_file(
      table.path("ca_file", plain ? "" : "/etc/ssl/certs/ca-certificates.crt"));
  // The URL, given as `dbname`, overrides the parameters listed before it. libpq ignores empty
  // values.
  const PgConnection::Parameters parameters = {{"application_name", "dunlin-gateway"},
                                               {"connect_timeout", "4"},
                                               {"target_session_attrs", "read-write"},
                                               {"sslmode", plain ? "prefer" : "verify-full"},
                                               {"sslrootcert", authorities},
                                               {"dbname", url},
                                               {"password", secret_in(table, "password_file")},
                                               {"client_encoding", "UTF8"}};
  const auto connect = [=](const OutputUser& user) -> Result<std::unique_ptr<Output>> {
    DUNLIN_ASSIGN(auto db, PgConnection::open(parameters, timeout, user.stop));
    return {std::make_unique<Postgres>(std::move(db), schema, user)};
  };
  return {.connect = connect,
          .deletes = true,
          .takes_tables = true,
          .answers_series = true,
          .replaces = true,
          .labels_as = OutputConfig::LabelsAs::table};
}

}  // namespace dunlin::gateway
