#pragma once

#include "common/api/auth/users.h"
#include "common/feature/context.h"

namespace dunlin::agent {

// The users that an agent of 0.4.0 has left in its data directory. Nobody can sign in. But the
// agent stays closed to local programs without a token. A token that a user has made stays valid,
// unless that user had been removed or demoted. Thread-safe.
// This class is needed for as long as data of 0.4.0 must open.
class FormerUsers final : public api::Users {
 public:
  // Reads the file, which may be missing. If it is damaged, the tokens of all users are invalid.
  explicit FormerUsers(const std::string& file);

  bool were_used() const override { return used_; }
  std::optional<api::Account> find(const std::string& name) const override;
  Result<std::vector<api::Account>> list() const override { return all_; }

  // Finds the session that `dunlin login` has stored, so that the guard can explain its refusal.
  std::string session_in(const http::Request& request) const override;
  std::optional<api::Account> holder_of(const std::string&, UtcMicros) const override { return {}; }
  void extend_session(const api::Account&, const std::string&, UtcMicros) override {}

  // Reports a damaged file.
  void add_problem(feature::Status& status) const;

 private:
  bool used_ = true;
  Result<std::vector<api::Account>> all_ = std::vector<api::Account>();
};

}  // namespace dunlin::agent
