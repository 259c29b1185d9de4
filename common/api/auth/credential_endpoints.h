#pragma once

#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <string>

#include "common/api/auth/guard.h"
#include "common/api/request_body.h"

namespace dunlin::api {

// The steps that the endpoints of tokens and of users have in common. Thread-safe.
class CredentialEndpoints {
 protected:
  using Answer = Result<http::Response>;

  // Both arguments must outlive this object.
  CredentialEndpoints(const feature::Context& context, Guard& guard)
      : context_(context), guard_(guard) {}

  // Returns an error on a server that copies its credentials, or has yet to recover them.
  Result<void> check_changeable() const;
  // Returns 409 if the first credential would lock out local writers, unless `confirmed` is set.
  std::optional<http::Response> lock_out_warning(bool confirmed) const;
  // Writes a change to the log and the timeline.
  void record(const std::string& kind, const std::string& action, const std::string& name,
              const std::string& detail, const std::string& by) const;

  // Takes the member `labels`, which may be absent.
  std::set<std::string> labels_in(Body& body) const;
  // Returns those labels that no device has, which may be mistyped.
  std::set<std::string> unused(std::set<std::string> labels) const;
  // Returns " of A, B" for a record, or "".
  static std::string limit_text(const std::set<std::string>& labels);
  static std::optional<std::string> optional_text(Body& body, const std::string& key);
  // Returns NAME of the path /v1/THINGS/NAME.
  static std::string name_in(const http::Request& request);
  static http::Response reply(const nlohmann::json& body);

  const feature::Context& context_;
  Guard& guard_;

 private:
  const feature::ServerCopies* const copies_ = context_.find<feature::ServerCopies>();
};

// Returns the routes below /v1/tokens (docs/reference/http.md, "Tokens"). The arguments must
// outlive them.
std::vector<feature::Route> token_routes(const feature::Context& context, Guard& guard);

}  // namespace dunlin::api
