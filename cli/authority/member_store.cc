#include "cli/authority/member_store.h"

namespace dunlin::cli {

Result<MemberStore> MemberStore::create(const std::string& folder) {
  DUNLIN_ASSIGN(auto db, storage::Connection::open(folder + "/members.db",
                                                   SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE));
  DUNLIN_TRY(db.execute(
      "BEGIN; CREATE TABLE IF NOT EXISTS members(node TEXT PRIMARY KEY, name TEXT, cell TEXT,"
      " role TEXT, certificate BLOB);"
      " CREATE INDEX IF NOT EXISTS by_name ON members(name);"
      " CREATE INDEX IF NOT EXISTS by_role ON members(role);"
      " CREATE TABLE IF NOT EXISTS access_list AS SELECT '' AS stamp; COMMIT;"
      " PRAGMA synchronous = EXTRA"));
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

}  // namespace dunlin::cli
