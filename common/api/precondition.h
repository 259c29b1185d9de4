#pragma once

#include <nlohmann/json.hpp>
#include <string>

#include "common/api/request_body.h"
#include "dunlin/result.h"

namespace dunlin::api {

// The member `expected` of a request, which has what the client has seen of the thing that it
// changes (docs/reference/http.md, "Simultaneous edits"). The handler must let no other request
// change that thing between check() and its own write.
class Precondition {
 public:
  using json = nlohmann::json;

  // A DELETE may have no body, so it need not call `body.check()`.
  explicit Precondition(Body& body)
      : is_given_(body.has("expected")), expected_(body.take("expected")) {}

  bool is_given() const { return is_given_; }

  // Returns `stale`, with `present` in its payload, if the client has expected something else.
  // Null stands for a thing that does not exist. `what` is a text such as "the rule frost".
  Result<void> check(const json& present, const std::string& what) const {
    if (!is_given_ || expected_ == present) return {};
    const std::string verb = present.is_null() ? "deleted " : "changed ";
    return Error{Errc::stale,
                 expected_.is_null() ? what + " exists already"
                                     : "somebody has " + verb + what + " meanwhile",
                 "",
                 json{{"present", present}}.dump(-1, ' ', false, json::error_handler_t::replace)};
  }

 private:
  const bool is_given_;
  const json expected_;
};

}  // namespace dunlin::api
