#include "common/base/shared_tables.h"

#include <algorithm>
#include <mutex>
#include <thread>

#include "common/base/data_files.h"
#include "common/base/text/utf8.h"
#include "common/query/query.h"
#include "common/series/warnings/read_set.h"
#include "common/tables/service/change_reader.h"

namespace dunlin {

namespace {

using series::Value;

Value stored_form(const std::string& value) {
  if (SharedTables::is_text(value)) return value;
  return Bytes(value.begin(), value.end());
}

Result<SqlResult> read_builtin(SharedTables& tables, const std::string& sql,
                               const SqlValues& values) {
  Result<SqlResult> rows = tables.query(sql, values);
  if (rows.ok() || rows.error().code != Errc::invalid_argument) return rows;
  return {Errc::closed,
          "this node keeps no tables, or has not made them yet; an agent needs"
          " [tables] in its configuration"};
}

Result<void> wait_for_holders(SharedTables& tables, const SharedTables::Written& written,
                              std::size_t wanted, const std::string& holders,
                              std::chrono::milliseconds timeout) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  const std::string counts = "the write is stored here and replicates later, so do not repeat it; ";
  while (written.entry > 0 && wanted > 0) {
    const Result<std::size_t> holding = tables.gateways_holding(written);
    if (!holding.ok()) return {holding.error().code, counts + holding.error().context};
    if (*holding >= wanted) break;
    if (std::chrono::steady_clock::now() >= deadline)
      return {Errc::timeout, counts + std::to_string(*holding) + " of " + std::to_string(wanted) +
                                 " " + holders + " have it"};
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  }
  return {};
}

}  // namespace

// Two locks, so that a long query does not delay the change feed.
struct SharedTables::Readers {
  tables::ChangeReader changes;
  std::optional<query::Reader> rows = {};
  std::mutex changes_mutex = {}, rows_mutex = {};
};

constexpr const char* kCannotLimit = "only the tables of this process can limit a user";

SharedTables::SharedTables(const std::string& data_dir)
    : data_dir_(data_dir), readers_(new Readers{tables::ChangeReader(data_dir)}) {}
SharedTables::~SharedTables() = default;

Result<SharedTables::Written> SharedTables::write_as(const std::string&, const std::string& sql,
                                                     const SqlValues& values, bool administers) {
  if (!administers) return {Errc::unsupported, kCannotLimit};
  return write(sql, values);
}

Result<SqlResult> SharedTables::dry_run_as(const std::string&, const std::string& sql,
                                           const SqlValues& values, bool administers) {
  if (!administers) return {Errc::unsupported, kCannotLimit};
  return dry_run(sql, values);
}

Result<SharedTables::Written> SharedTables::transact(Step) {
  return {Errc::unsupported, "these tables have no transactions"};
}

Result<SqlResult> SharedTables::query(const std::string& sql, const SqlValues& values) {
  const std::lock_guard lock(readers_->rows_mutex);
  if (!readers_->rows) {
    DUNLIN_ASSIGN(readers_->rows, query::Reader::open(log_file_in(data_dir_)));
  }
  readers_->rows->read_set() = {};
  return readers_->rows->query(sql, values);
}

Result<RowEvents> SharedTables::watch(const std::string& table, const std::string& cursor) {
  const std::lock_guard lock(readers_->changes_mutex);
  return readers_->changes.read(table, cursor);
}

Result<void> SharedTables::wait_for_gateways(const Written& written, std::size_t gateways,
                                             std::chrono::milliseconds timeout) {
  return wait_for_holders(*this, written, gateways, "gateways", timeout);
}

Result<void> SharedTables::wait_for_peers(const Written& written, std::size_t peers,
                                          std::chrono::milliseconds timeout) {
  return wait_for_holders(*this, written, peers, "other peers", timeout);
}

Result<std::int64_t> SharedTables::schema_version() {
  DUNLIN_ASSIGN(const SqlResult found,
                read_builtin(*this, "SELECT max(version) FROM dunlin_schema", {}));
  const auto* const version =
      found.rows.empty() ? nullptr : std::get_if<std::int64_t>(&found.rows[0].at(0));
  return version == nullptr ? 0 : *version;
}

Result<void> SharedTables::check_key(const std::string& key) {
  const bool control = std::ranges::any_of(
      key, [](char c) { return static_cast<unsigned char>(c) < 0x20 || c == 0x7f; });
  if (!key.empty() && !key.ends_with('/') && !control && is_utf8(key)) return {};
  return {Errc::invalid_argument,
          "a key is a path in UTF-8, such as config/interval; it does not end with /"};
}

bool SharedTables::is_text(const std::string& value) {
  return value.find('\0') == std::string::npos && is_utf8(value);
}

Result<std::optional<std::string>> SharedTables::get(const std::string& key) {
  // With SQL, users can store any type in the table `kv`. Read the value through hex(), which works
  // for text, blobs and numbers alike. Treat a NULL value like a missing key.
  const SqlValues values{key};
  DUNLIN_ASSIGN(
      const query::Table table,
      read_builtin(*this,
                   "SELECT lower(hex(value)) FROM tables.kv WHERE key = ?1 AND value NOT NULL",
                   values));
  if (table.rows.empty()) return std::optional<std::string>();
  DUNLIN_ASSIGN(const Bytes value, from_hex(std::get<std::string>(table.rows[0][0])));
  return std::optional(std::string(value.begin(), value.end()));
}

Result<std::vector<std::string>> SharedTables::keys(const std::string& prefix,
                                                    const std::string& after) {
  // UTF-8 never contains 0xff, so prefix + 0xff sorts after every key with this prefix.
  const SqlValues values{prefix, after};
  DUNLIN_ASSIGN(
      const query::Table table,
      read_builtin(*this,
                   "SELECT key FROM tables.kv WHERE key >= ?1 AND key < ?1 || x'ff' AND key > ?2"
                   " AND value NOT NULL ORDER BY key",
                   values));
  std::vector<std::string> keys;
  for (const std::vector<Value>& row : table.rows) keys.push_back(std::get<std::string>(row[0]));
  return keys;
}

Result<SharedTables::Written> SharedTables::put(const std::string& key, const std::string& value) {
  DUNLIN_TRY(check_key(key));
  return write(kPut, {key, stored_form(value)});
}

Result<SharedTables::Written> SharedTables::del(const std::string& key) {
  return write("DELETE FROM kv WHERE key = ?1", {key});
}

Result<bool> SharedTables::put_if(const std::string& key, const std::optional<std::string>& value,
                                  const Accepts& accepts) {
  DUNLIN_TRY(check_key(key));
  while (true) {
    DUNLIN_ASSIGN(const std::optional<std::string> present, get(key));
    if (!accepts(present)) return false;
    if (!present && !value) return true;
    std::vector<Value> values{key,
                              present ? Value(Bytes(present->begin(), present->end())) : Value()};
    if (value) values.push_back(stored_form(*value));
    // Compare and swap: write only if the key still has the value read above, and otherwise retry.
    DUNLIN_ASSIGN(const SharedTables::Written written,
                  write(value ? "INSERT INTO kv(key, value) SELECT ?1, ?3"
                                " WHERE (SELECT CAST(value AS BLOB) FROM kv WHERE key = ?1) IS ?2"
                                " ON CONFLICT DO UPDATE SET value = excluded.value"
                              : "DELETE FROM kv WHERE key = ?1 AND CAST(value AS BLOB) IS ?2",
                        values));
    if (written.rows > 0) return true;
  }
}

}  // namespace dunlin
