#pragma once

#include <set>
#include <span>

#include "common/security/certificate.h"
#include "common/storage/sqlite.h"

namespace dunlin::cli {

// The newest certificate of every member that a fleet has ever had, in the file `members.db` of its
// folder. Lists are sorted by cell and name. The caller holds the folder's lock.
class MemberStore {
 public:
  using Certificates = std::vector<security::Certificate>;

  static Result<MemberStore> create(const std::string& folder);
  // Returns `not_found` without the file.
  static Result<MemberStore> open(const std::string& folder);

  // Adds or replaces certificates, all or none, and sets the stamp. They are durable on return.
  Result<void> put(std::span<const security::Certificate> certificates, const std::string& stamp);
  // Returns the text by which the caller recognises an access list that fits the members.
  Result<std::string> stamp() { return db_.query_text("SELECT stamp FROM access_list"); }

  Result<Certificates> all() { return select("?1 = ''", ""); }
  Result<Certificates> with_id(const std::string& node) { return select("node = ?1", node); }
  Result<Certificates> named(const std::string& name) { return select("name = ?1", name); }
  Result<Certificates> gateways_and_mirrors() {
    return select("role IN ('gateway', ?1)", security::kMirrorRole);
  }
  Result<std::set<std::string>> cells();

 private:
  explicit MemberStore(storage::Connection db) : db_(std::move(db)) {}
  Result<Certificates> select(const std::string& condition, const std::string& value);

  storage::Connection db_;
};

}  // namespace dunlin::cli
