#include "common/api/guard.h"

#include <algorithm>

#include "common/base/wall_clock.h"
#include "common/http/host.h"
#include "common/security/certificate.h"
#include "common/telemetry/log.h"

namespace dunlin::api {

std::optional<http::Response> Guard::refusal(const http::Request& request) {
  for (const char* open : {"/healthz", "/v1/authority", "/v1/enrol"}) {
    if (request.path == open) return std::nullopt;
  }
  if (request.client_certificate.empty())
    return refuse(401, "no_certificate", "the client must show a certificate of this fleet");
  const Result<security::Certificate> shown =
      security::Certificate::from_der(request.client_certificate);
  const bool known = shown.ok() && shown->member();
  const std::string role = known ? shown->member()->role : "stranger";
  if (role != "reader" && role != "operator")
    return refuse(403, "not_allowed", "a client with the role " + role + " may not read here");
  if (role == "reader" && !covers(shown->member()->cell))
    return refuse(403, "not_allowed",
                  "the client's certificate does not cover all cells of this gateway");
  if (node_.revoked(shown->node()))
    return refuse(403, "revoked", "the fleet's authority revoked the client");
  return std::nullopt;
}

std::optional<http::Response> Guard::wrong_host(const http::Request& request) {
  const std::string host = request.header("host");
  if (http::is_own_host(host, hosts_)) return std::nullopt;
  return refuse(421, "wrong_host",
                "this server does not know the host name " + host +
                    "; to allow it, add it to hosts in [http]");
}

std::optional<http::Response> Guard::write_refusal(const http::Request& request) {
  // Prevent cross-site request forgery: the Origin header identifies the page behind a request.
  const std::string page = request.header("origin");
  const std::string host = "://" + request.header("host");
  if (!page.empty() && page != "http" + host && page != "https" + host)
    return refuse(403, "foreign_origin", "a web page of " + page + " may not write here");
  if (request.client_certificate.empty()) {
    if (http::is_loopback(request.client_address)) return std::nullopt;
    return refuse(403, "not_allowed",
                  "another machine writes over HTTPS, with the operator's certificate");
  }
  const Result<security::Certificate> shown =
      security::Certificate::from_der(request.client_certificate);
  if (shown.ok() && shown->member() && shown->member()->role == "operator") return std::nullopt;
  return refuse(403, "not_allowed", "a reader may not write");
}

bool Guard::covers(const std::string& cell) const {
  const std::vector<std::string> read = security::cells_of(cell);
  const auto reads = [&](std::string_view kept) {
    return std::ranges::find(read, kept) != read.end();
  };
  if (reads(kBackboneName)) return true;
  return std::ranges::all_of(cells_, reads) && !node_.keeps_other_cells();
}

void Guard::note_no_handshake(const Error& why) {
  if (why.code != Errc::closed) note(std::string(to_string(why.code)), why.context);
}

http::Response Guard::refuse(int status, const std::string& code, const std::string& detail) {
  note(code, detail);
  return http::problem(status, code, http::reason_phrase(status), detail);
}

void Guard::note(const std::string& code, const std::string& detail) {
  {
    const std::lock_guard lock(mutex_);
    refused_[code] += 1;
  }
  if (const auto silent = logged_.pass(code, steady_now()))
    log::warn("http_refused", {{"reason", code}, {"detail", detail}, {"repeated", *silent}});
}

std::map<std::string, std::uint64_t> Guard::refused() const {
  const std::lock_guard lock(mutex_);
  return refused_;
}

}  // namespace dunlin::api
