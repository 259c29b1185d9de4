#include "cli/authority/member_store.h"

#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

#include "common/base/files.h"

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

Result<MemberStore> MemberStore::open(const std::string& folder,
                                      const security::Certificate& authority) {
  const std::string files = folder + "/members";
  std::error_code failed;
  if (!std::filesystem::exists(files, failed)) {
    if (storage::database_exists(files + ".db")) return create(folder);
    return {Errc::not_found, files + ".db is missing; restore it from a backup"};
  }
  Certificates found;
  for (const auto& entry : std::filesystem::directory_iterator(files, failed)) {
    if (entry.path().extension() != ".crt") continue;
    DUNLIN_ASSIGN(const std::string pem, read_small_file(entry.path()));
    auto certificate = security::Certificate::from_pem(pem);
    const Result<void> ours = certificate.ok() ? verify(*certificate, authority, std::nullopt)
                                               : Result<void>(certificate.error());
    if (!ours.ok()) return {ours.error().code, entry.path().string() + ": " + ours.error().context};
    found.push_back(*std::move(certificate));
  }
  DUNLIN_ASSIGN(MemberStore store, create(folder));
  DUNLIN_TRY(store.put(found, ""));
  // `sudo dunlin fleet show` must not take the members away from their owner.
  struct stat owner = {};
  if (::geteuid() == 0 && ::stat(files.c_str(), &owner) == 0 &&
      ::lchown((files + ".db").c_str(), owner.st_uid, owner.st_gid) != 0)
    return {Errc::io, "cannot give " + files + ".db to the owner of " + files};
  // Without the folder, an older `dunlin` fails instead of writing an incomplete access list.
  if (!failed) std::filesystem::remove_all(files, failed);
  if (failed) return {Errc::io, files + ": " + failed.message()};
  return store;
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
