#include "common/http/message.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/base/request_budget.h"
#include "common/base/text/json.h"
#include "common/http/json_text.h"

namespace dunlin::http {

namespace {

int status_of(Errc code) {
  switch (code) {
    case Errc::invalid_argument:
    case Errc::malformed:
    case Errc::truncated:
    case Errc::unsupported:
      return 400;
    case Errc::untrusted:
    case Errc::revoked:
    case Errc::expired:
      return 403;
    case Errc::not_found:
    case Errc::compacted:
      return 404;
    case Errc::exists:
    case Errc::stale:
      return 409;
    case Errc::too_large:
      return 413;
    case Errc::backpressure:
    case Errc::not_connected:
    case Errc::timeout:
    case Errc::closed:
      return 503;
    case Errc::storage_full:
      return 507;
    case Errc::bad_signature:
    case Errc::bad_hash:
    case Errc::corrupt:
    case Errc::io:
    case Errc::config:
      break;
  }
  return 500;
}

}  // namespace

std::optional<std::string> Request::parameter(const std::string& name) const {
  const auto found = query.find(name);
  if (found == query.end()) return std::nullopt;
  return found->second;
}

Result<void> check_brackets(std::string_view text) {
  if (std::ranges::count(text, '[') + std::ranges::count(text, '{') <= 150'000) return {};
  return {Errc::too_large, "the body has more than 150000 arrays and objects"};
}

bool is_loopback(std::string_view client_address) {
  // Client addresses keep only the first 64 bits of an IPv6 address, so the loopback address ::1
  // appears as eight zero bytes.
  constexpr std::string_view kIpv6("\0\0\0\0\0\0\0\0", 8);
  return client_address == kIpv6 || (client_address.size() == 4 && client_address[0] == 127);
}

std::string Request::header(const std::string& name) const {
  const auto found = headers.find(name);
  return found == headers.end() ? std::string() : found->second;
}

Response problem(int status, std::string_view code, std::string_view title,
                 std::string_view detail) {
  const nlohmann::ordered_json body{{"type", "about:blank"},
                                    {"title", title},
                                    {"status", status},
                                    {"code", code},
                                    {"detail", detail}};
  using Json = nlohmann::ordered_json;
  return {status, "application/problem+json",
          body.dump(-1, ' ', false, Json::error_handler_t::replace)};
}

Response problem(const Error& error) {
  if (error.reason == kOverShare) return problem(503, kBusy, reason_phrase(503), error.context);
  const int status = status_of(error.code);
  Response response = problem(status, to_string(error.code), reason_phrase(status), error.context);
  if (error.reason.empty() && error.payload.empty()) return response;
  auto body = parse_json<nlohmann::ordered_json>(response.body);
  if (!error.reason.empty()) body["reason"] = error.reason;
  const auto payload = parse_json<nlohmann::ordered_json>(error.payload);
  if (payload.is_object()) {
    for (const auto& [name, value] : payload.items()) {
      if (!body.contains(name)) body[name] = value;
    }
  }
  response.body = body.dump();
  return response;
}

std::optional<Error> error_in(int status, const std::string& body) {
  auto members = parse_json(body);
  const std::string code = text_of(members, "code");
  if (code.empty()) return std::nullopt;
  // A code that names no kind of errors, such as "busy", becomes the reason.
  Error error{status == 401 || status == 403   ? Errc::untrusted
              : status == 413 || status == 431 ? Errc::too_large
              : code == kBusy                  ? Errc::backpressure
                                               : Errc::io,
              text_of(members, "detail"), code};
  for (int known = 0; known <= static_cast<int>(Errc::stale); ++known) {
    if (to_string(static_cast<Errc>(known)) != code) continue;
    error.code = static_cast<Errc>(known);
    error.reason = text_of(members, "reason");
  }
  for (const char* name : {"type", "title", "status", "code", "detail", "reason"})
    members.erase(name);
  if (!members.empty()) error.payload = members.dump();
  return error;
}

std::string_view reason_phrase(int status) {
  static constexpr std::pair<int, std::string_view> kPhrases[] = {
      {200, "OK"},
      {201, "Created"},
      {202, "Accepted"},
      {204, "No Content"},
      {206, "Partial Content"},
      {400, "Bad Request"},
      {401, "Unauthorized"},
      {403, "Forbidden"},
      {404, "Not Found"},
      {405, "Method Not Allowed"},
      {409, "Conflict"},
      {411, "Length Required"},
      {412, "Precondition Failed"},
      {413, "Content Too Large"},
      {415, "Unsupported Media Type"},
      {421, "Misdirected Request"},
      {429, "Too Many Requests"},
      {431, "Request Header Fields Too Large"},
      {500, "Internal Server Error"},
      {501, "Not Implemented"},
      {503, "Service Unavailable"},
      {507, "Insufficient Storage"},
  };
  const auto found = std::ranges::find(kPhrases, status, &std::pair<int, std::string_view>::first);
  return found == std::end(kPhrases) ? "Error" : found->second;
}

}  // namespace dunlin::http
