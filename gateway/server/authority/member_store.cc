#include "gateway/server/authority/member_store.h"

#include <sys/stat.h>

#include "common/base/os/files.h"

namespace dunlin::server {

namespace {

// Returns SQL that gives all spellings of a name the same value.
std::string folded(const std::string& name) {
  return "trim(replace(replace(replace(lower(" + name + "), '_', '-'), '.', '-'), ' ', '-'), '-')";
}

}  // namespace

Result<MemberStore> MemberStore::create(const std::string& folder) {
  DUNLIN_ASSIGN(auto db, storage::Connection::open(folder + "/members.db",
                                                   SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE));
  const std::string schema =
      "PRAGMA busy_timeout = 30000; PRAGMA foreign_keys = ON;"
      " BEGIN; CREATE TABLE IF NOT EXISTS members(node TEXT PRIMARY KEY, name TEXT, cell TEXT,"
      " role TEXT, certificate BLOB);"
      " CREATE INDEX IF NOT EXISTS by_name ON members(name);"
      " CREATE INDEX IF NOT EXISTS by_role ON members(role);"
      " CREATE TABLE IF NOT EXISTS tokens(id TEXT PRIMARY KEY, secret BLOB, cell TEXT, role TEXT,"
      " name TEXT, manages INT, class TEXT, uses INT, until INT, maker TEXT, replaces TEXT,"
      " from_gateway INT, used INT);"
      " CREATE INDEX IF NOT EXISTS by_expiry ON tokens(until);"
      " CREATE TABLE IF NOT EXISTS uses(token TEXT REFERENCES tokens ON DELETE CASCADE, node TEXT,"
      " PRIMARY KEY(token, node)) WITHOUT ROWID;"
      " CREATE TABLE IF NOT EXISTS dismissed(node TEXT UNIQUE);"
      " CREATE TABLE IF NOT EXISTS copies(node TEXT PRIMARY KEY, replaces TEXT, serial TEXT);"
      " CREATE TABLE IF NOT EXISTS names(name TEXT PRIMARY KEY, node TEXT, shown INT);"
      " CREATE TABLE IF NOT EXISTS micros(node TEXT PRIMARY KEY, broker TEXT, gateways BLOB);"
      " CREATE INDEX IF NOT EXISTS by_spelling ON members(" +
      folded("name") +
      ");"
      " CREATE INDEX IF NOT EXISTS tokens_by_spelling ON tokens(" +
      folded("name") +
      ");"
      " CREATE TABLE IF NOT EXISTS access_list AS SELECT '' AS stamp; COMMIT;"
      " PRAGMA synchronous = EXTRA";
  DUNLIN_TRY(db.execute(schema.c_str()));
  return MemberStore(std::move(db));
}

Result<MemberStore> MemberStore::open(const std::string& folder) {
  if (storage::database_exists(folder + "/members.db")) return create(folder);
  return {Errc::not_found, folder + "/members.db is missing; restore it from a backup"};
}

Result<void> MemberStore::put(std::span<const security::Certificate> certificates,
                              const std::string& stamp) {
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(db_));
  DUNLIN_ASSIGN(auto insert, db_.prepare("REPLACE INTO members VALUES(?, ?, ?, ?, ?)"));
  for (const security::Certificate& each : certificates) {
    const security::Member& member = *each.member();
    DUNLIN_TRY(
        insert.run(each.node().to_string(), member.name, member.cell, member.role, each.der()));
  }
  DUNLIN_TRY(db_.run("UPDATE access_list SET stamp = ?", stamp));
  return transaction.commit();
}

Result<MemberStore::Certificates> MemberStore::select(const std::string& condition,
                                                      const std::string& value) {
  DUNLIN_ASSIGN(auto rows, db_.prepare("SELECT certificate FROM members WHERE " + condition +
                                           " ORDER BY cell, name, node",
                                       value));
  Certificates found;
  DUNLIN_FOR_EACH_ROW(rows) {
    auto certificate = security::Certificate::from_der(rows.blob(0));
    if (!certificate.ok() || !certificate->member())
      return {Errc::corrupt, "members.db is damaged; restore it from a backup"};
    found.push_back(*std::move(certificate));
  }
  return found;
}

Result<std::set<std::string>> MemberStore::cells() {
  DUNLIN_ASSIGN(auto rows, db_.prepare("SELECT DISTINCT cell FROM members"));
  std::set<std::string> all;
  DUNLIN_FOR_EACH_ROW(rows) {
    for (const std::string& cell : security::cells_of(std::string(rows.text(0)))) all.insert(cell);
  }
  return all;
}

Result<MemberStore::Certificates> MemberStore::alike(const std::string& name) {
  return select(folded("name") + " = " + folded("?1") + " AND ?1 != ''", name);
}

Result<void> MemberStore::put_names(std::span<const GivenName> names) {
  if (names.size() > kGivenNamesMax) return {Errc::too_large, "the fleet has too many names"};
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(db_));
  DUNLIN_TRY(db_.run("DELETE FROM names"));
  DUNLIN_ASSIGN(auto insert,
                db_.prepare("REPLACE INTO names SELECT ?, node, ? FROM members WHERE node = ?"));
  for (const GivenName& each : names)
    DUNLIN_TRY(insert.run(each.name, std::int64_t{each.shown ? 1 : 0}, each.node));
  return transaction.commit();
}

Result<MemberStore::Certificates> MemberStore::given(const std::string& name) {
  return select("node IN (SELECT node FROM names WHERE " + folded("name") + " = " + folded("?1") +
                    ") AND NOT EXISTS (SELECT 1 FROM members WHERE name = ?1)",
                name);
}

Result<std::map<std::string, std::string>> MemberStore::shown_names() {
  DUNLIN_ASSIGN(auto rows, db_.prepare("SELECT node, name FROM names WHERE shown"));
  std::map<std::string, std::string> all;
  DUNLIN_FOR_EACH_ROW(rows) {
    all[std::string(rows.text(0))] = rows.text(1);
  }
  return all;
}

Result<void> MemberStore::add_token(const JoinToken& token, UtcMicros now) {
  const char* const file = sqlite3_db_filename(db_.raw(), "main");
  if (::chmod(file, 0600) != 0) return os_error(file);
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(db_));
  DUNLIN_TRY(db_.run("DELETE FROM tokens WHERE until < ?", now - 366 * kUtcDay));
  if (token.from_gateway) {
    DUNLIN_ASSIGN(const std::int64_t kept,
                  db_.query_integer("SELECT count(*) FROM tokens WHERE from_gateway"));
    if (kept >= kGatewayTokensMax) {
      DUNLIN_TRY(
          db_.run("DELETE FROM tokens WHERE id = (SELECT id FROM tokens WHERE from_gateway"
                  " AND (until < ? OR uses BETWEEN 1 AND used) ORDER BY until)",
                  now));
      if (sqlite3_changes(db_.raw()) == 0)
        return {Errc::too_large, "1000 join codes are valid; remove some, or use a reusable one"};
    }
  }
  const security::Member& member = token.member;
  DUNLIN_TRY(db_.run("INSERT INTO tokens VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, 0)", token.id,
                     token.secret, member.cell, member.role, member.name, member.manages,
                     member.device_class, token.uses, token.until, token.by, token.replaces,
                     token.from_gateway));
  return transaction.commit();
}

Result<void> MemberStore::remove_token(const std::string& id) {
  DUNLIN_TRY(db_.run("DELETE FROM tokens WHERE id = ?", id));
  if (sqlite3_changes(db_.raw()) == 0) return {Errc::not_found, "no join code has this id"};
  return {};
}

Result<MemberStore::Tokens> MemberStore::tokens_for(const std::string& name) {
  return select_tokens(folded("name") + " = " + folded("?1"), name);
}

Result<MemberStore::Tokens> MemberStore::select_tokens(const std::string& condition,
                                                       const std::string& value) {
  DUNLIN_ASSIGN(auto rows, db_.prepare("SELECT * FROM tokens WHERE " + condition, value));
  const auto text = [&](int column) { return std::string(rows.text(column)); };
  Tokens found;
  DUNLIN_FOR_EACH_ROW(rows) {
    const ByteView secret = rows.blob(1);
    found.push_back({.member = {"", text(2), text(3), text(4), rows.integer(5) != 0, text(6)},
                     .uses = rows.integer(7),
                     .until = rows.integer(8),
                     .by = text(9),
                     .replaces = text(10),
                     .from_gateway = rows.integer(11) != 0,
                     .id = text(0),
                     .secret = Bytes(secret.begin(), secret.end()),
                     .used = rows.integer(12)});
  }
  return found;
}

Result<void> MemberStore::add_use(const std::string& id, const NodeId& node) {
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(db_));
  DUNLIN_TRY(db_.run("INSERT OR IGNORE INTO uses VALUES(?, ?)", id, node.to_string()));
  DUNLIN_TRY(db_.run("UPDATE tokens SET used = used + changes() WHERE id = ?", id));
  return transaction.commit();
}

Result<bool> MemberStore::has_used(const std::string& id, const NodeId& node) {
  const std::string user = node.to_string();
  DUNLIN_ASSIGN(auto rows,
                db_.prepare("SELECT 1 FROM uses WHERE token = ? AND node = ?", id, user));
  return rows.step();
}

Result<void> MemberStore::dismiss(const NodeId& node) {
  DUNLIN_TRY(db_.run("REPLACE INTO dismissed VALUES(?)", node.to_string()));
  return db_.run("DELETE FROM dismissed WHERE rowid <= last_insert_rowid() - ?", kDismissedMax);
}

Result<bool> MemberStore::is_dismissed(const NodeId& node) {
  const std::string id = node.to_string();
  DUNLIN_ASSIGN(auto rows, db_.prepare("SELECT 1 FROM dismissed WHERE node = ?", id));
  return rows.step();
}

Result<void> MemberStore::add_copy(const NodeId& copy, const std::string& replaced,
                                   const std::string& serial) {
  return db_.run("REPLACE INTO copies VALUES(?, ?, ?)", copy.to_string(), replaced, serial);
}

Result<std::string> MemberStore::replaced_by(const NodeId& copy) {
  const std::string id = copy.to_string();
  DUNLIN_ASSIGN(auto rows, db_.prepare("SELECT replaces FROM copies WHERE node = ?", id));
  DUNLIN_ASSIGN(const bool found, rows.step());
  return found ? std::string(rows.text(0)) : std::string();
}

}  // namespace dunlin::server
