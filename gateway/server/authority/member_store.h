#pragma once

#include <map>
#include <set>
#include <span>

#include "common/security/certificate.h"
#include "common/storage/sqlite.h"

namespace dunlin::server {

// What the authority stores about a join token.
struct JoinToken {
  // What the token makes of a node. If the name is empty, the node chooses one.
  security::Member member{"", "default", "agent", ""};
  std::int64_t uses = 1;  // how many keys it admits; 0: any number
  UtcMicros until = 0;
  std::string by = {};        // who made it
  std::string replaces = {};  // the id of the device that the new one continues
  bool from_gateway = false;
  std::string id = {};
  Bytes secret = {};
  std::int64_t used = 0;

  bool is_used_up() const { return uses != 0 && used >= uses; }
  bool is_valid(UtcMicros now) const { return now <= until && !is_used_up(); }
};

// The newest certificate of every member that a fleet has ever had, and the join tokens, in the
// file `members.db` of its folder. Lists of members are sorted by cell and name. A writer holds the
// folder's lock.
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
  // Like named(), but a renamed member goes by its given names, the present and the former ones.
  Result<Certificates> called(const std::string& name) {
    return select(
        "name = ?1 AND node NOT IN (SELECT node FROM names) OR node IN (SELECT node FROM names "
        "WHERE name = ?1)",
        name);
  }
  Result<Certificates> gateways_and_mirrors() {
    return select("role IN ('gateway', ?1)", security::kMirrorRole);
  }
  Result<std::set<std::string>> cells();
  Result<std::int64_t> count() { return db_.query_integer("SELECT count(*) FROM members"); }
  // Like named(), but ignores case, and treats '-', '_', '.' and a blank as the same.
  Result<Certificates> alike(const std::string& name);

  // A present or former name of a renamed member. The certificate keeps its name.
  struct GivenName {
    std::string name, node;
    bool shown = false;  // it is the present one
  };
  static constexpr std::size_t kGivenNamesMax = 100'000;
  // Replaces all given names. Ignores those of nodes that are no members.
  Result<void> put_names(std::span<const GivenName> names);
  // Returns the members to which a rename has given the name. Compares as alike() does. Returns
  // none for the name in a certificate, which has rules of its own, so that a replacement can
  // inherit it.
  Result<Certificates> given(const std::string& name);
  Result<std::map<std::string, std::string>> shown_names();  // by node

  // Invalid tokens stay for a year after their expiry, so that a late device learns the reason. Of
  // the tokens from gateways, the store keeps kGatewayTokensMax. It returns `too_large` if all of
  // these are valid.
  static constexpr std::int64_t kGatewayTokensMax = 1000;
  using Tokens = std::vector<JoinToken>;
  Result<void> add_token(const JoinToken& token, UtcMicros now);
  Result<void> remove_token(const std::string& id);  // or `not_found`
  Result<Tokens> tokens() { return select_tokens("?1 = ''", ""); }
  Result<Tokens> token_with_id(const std::string& id) { return select_tokens("id = ?1", id); }
  Result<Tokens> tokens_for(const std::string& name);  // compares as alike() does
  // Counts a use of a token, once for each node.
  Result<void> add_use(const std::string& id, const NodeId& node);
  Result<bool> has_used(const std::string& id, const NodeId& node);

  // Remembers the last kDismissedMax keys whose copies an administrator does not want to see.
  static constexpr std::int64_t kDismissedMax = 10'000;
  Result<void> dismiss(const NodeId& node);
  Result<bool> is_dismissed(const NodeId& node);
  // Remembers the id of the device that an approved copy continues, and the serial number of its
  // board; "": none.
  Result<void> add_copy(const NodeId& copy, const std::string& replaced, const std::string& serial);
  Result<Certificates> copy_with_id(const std::string& node) {
    return select("node IN (SELECT node FROM copies WHERE node = ?1)", node);
  }
  Result<Certificates> last_copy_on_board(const std::string& serial) {
    return select(
        "node = (SELECT node FROM copies WHERE serial = ?1 AND ?1 != '' ORDER BY rowid DESC)",
        serial);
  }
  Result<std::string> replaced_by(const NodeId& copy);

 private:
  explicit MemberStore(storage::Connection db) : db_(std::move(db)) {}
  Result<Certificates> select(const std::string& condition, const std::string& value);
  Result<Tokens> select_tokens(const std::string& condition, const std::string& value);

  storage::Connection db_;
};

}  // namespace dunlin::server
