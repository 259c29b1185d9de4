#include <unistd.h>

#include <charconv>
#include <fstream>
#include <nlohmann/json.hpp>

#include "common/api/auth/guard.h"
#include "common/base/net/host_port.h"
#include "common/base/offer.h"
#include "common/base/os/files.h"
#include "gateway/enrolment/authority_link.h"

namespace dunlin::gateway {

namespace {

http::Response authority(const std::string& file) {
  std::ifstream in(file, std::ios::binary);
  const std::string text((std::istreambuf_iterator<char>(in)), {});
  const std::size_t pem = text.find("-----BEGIN");
  if (pem == std::string::npos)
    return http::problem(500, "io", "No authority",
                         "the gateway cannot read the authority's certificate");
  return {.content_type = "application/x-pem-file", .body = text.substr(pem)};
}

// Sends the install script, or a file that it names.
http::Response offered_file(const std::filesystem::path& folder, const http::Request& request) {
  const std::string name = request.path.substr(request.path.rfind('/') + 1);
  const Error missing{Errc::not_found,
                      "the server does not offer this file; see `dunlin server offer`"};
  if (folder.empty()) return http::problem(missing);
  const Result<std::string> script = read_small_file(folder / offer::kScript);
  if (!script.ok()) return http::problem(missing);
  if (name == offer::kScript) return {.content_type = "text/plain", .body = *script};
  if (!name.starts_with("dunlin") || script->find("  " + name + "\n") == std::string::npos)
    return http::problem(missing);
  const auto file =
      std::make_shared<std::ifstream>(folder / name, std::ios::binary | std::ios::ate);
  const std::streamoff size = file->tellg();
  // Of all ranges, we serve the one that resumes a download.
  const std::string range = request.header("range");
  std::streamoff from = 0;
  if (range.starts_with("bytes="))
    std::from_chars(range.data() + 6, range.data() + range.size(), from);
  if (from < 0 || from >= size || range != "bytes=" + std::to_string(from) + "-") from = 0;
  if (!file->seekg(from)) return http::problem(missing);
  http::Response response{.status = from == 0 ? 200 : 206,
                          .content_type = "application/octet-stream",
                          .headers = {{"Content-Length", std::to_string(size - from)}}};
  if (from > 0)
    response.headers.emplace_back("Content-Range", "bytes " + std::to_string(from) + "-" +
                                                       std::to_string(size - 1) + "/" +
                                                       std::to_string(size));
  response.more = [file](bool) -> std::optional<std::string> {
    std::string part(32 << 10, '\0');
    file->read(part.data(), std::ssize(part));
    if (file->gcount() == 0) return std::nullopt;
    part.resize(static_cast<std::size_t>(file->gcount()));
    return part;
  };
  return response;
}

// Returns the address under which devices reach this gateway's HTTPS; "" if it knows none.
std::string own_url(const daemon::NodeConfig& config,
                    const std::optional<security::Membership>& member) {
  const std::optional<HostPort> https = HostPort::parse(config.https_listen);
  if (!member || member->certificate.hosts().empty() || !https || !https->port) return "";
  return "https://" + HostPort{member->certificate.hosts()[0]}.bracketed() + ":" +
         std::to_string(*https->port);
}

// Answers GET /v1/joining with what a new device or writer has to know.
http::Response joining(const Context& context, const api::Guard& guard, const http::Request&) {
  const daemon::NodeConfig& config = context.config();
  char host_name[256] = {};
  ::gethostname(host_name, sizeof host_name - 1);
  const nlohmann::json answer{{"cells", config.database.cells},
                              {"enrols", !config.issuer.empty()},
                              {"http_listen", config.http_listen},
                              {"anonymous_readings", guard.admits_loopback()},
                              {"host_name", std::string(host_name)}};
  return {.body = answer.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n"};
}

http::Response json_response(const Result<nlohmann::json>& answer) {
  if (!answer.ok()) return http::problem(answer.error());
  if (answer->is_null()) return {.status = 204};
  return {.body = answer->dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n"};
}

Result<void> start_enrolment(Context& context) {
  const daemon::NodeConfig& config = context.config();
  context.route("GET", "/v1/joining", Permission::read,
                std::bind_front(joining, std::cref(context), std::cref(api_of(context).guard())));
  DUNLIN_ASSIGN(const auto member, security::load_membership(config.database.data_dir));
  ServerLink* const servers =
      member ? &context.keep(std::make_unique<ServerLink>(context, *member)) : nullptr;
  auto& link = context.keep(
      std::make_unique<AuthorityLink>(context, member, own_url(config, member), servers));
  const auto offer = [&](const char* method, const char* path, Permission needed, auto handler) {
    context.route(method, path, needed, [&link, handler](const http::Request& request) {
      return json_response((link.*handler)(request));
    });
  };
  context.route("GET", "/v1/servers", Permission::read, [servers](const http::Request& request) {
    if (servers != nullptr) return json_response(servers->describe(request));
    return http::problem({Errc::not_found, "this gateway belongs to no fleet of `dunlin server`"});
  });
  offer("GET", "/v1/refusals", Permission::read, &AuthorityLink::list_refusals);
  offer("GET", "/v1/join-tokens", Permission::admin, &AuthorityLink::list_tokens);
  offer("POST", "/v1/join-tokens", Permission::admin, &AuthorityLink::add_token);
  offer("DELETE", "/v1/join-tokens/*", Permission::admin, &AuthorityLink::remove_token);
  offer("POST", "/v1/members/revoke", Permission::admin, &AuthorityLink::revoke);
  offer("POST", "/v1/members/replace", Permission::admin, &AuthorityLink::revoke);
  offer("POST", "/v1/members/readmit", Permission::admin, &AuthorityLink::readmit);
  offer("POST", "/v1/members/approve", Permission::admin, &AuthorityLink::approve);
  if (config.issuer.empty() && config.follower.empty()) return {};
  // A request carries a secret token, so only HTTPS serves these routes.
  const auto add = [&](const char* method, const char* path, const http::Handler& handler) {
    context.route(method, path, Permission::anybody, [handler](const http::Request& request) {
      if (request.tls) return handler(request);
      return http::problem({Errc::not_found, "devices enrol over HTTPS"});
    });
  };
  add("GET", "/v1/authority",
      [&config](const http::Request&) { return authority(config.member_files.authority); });
  add("POST", "/v1/enrol", std::bind_front(&AuthorityLink::enrol, &link));
  if (servers != nullptr) {
    add("POST", "/v1/servers", [servers](const http::Request& request) {
      return json_response(servers->take_list(request));
    });
    add("POST", "/v1/servers/sync", [servers](const http::Request& request) {
      return json_response(servers->answer_sync(request));
    });
  }
  if (config.issuer.empty()) return {};
  context.route("GET", "/install/*", Permission::anybody,
                std::bind_front(offered_file, offer::folder_beside(config.database.data_dir)));
  return {};
}

void serve_enrolment(Context& context) {
  if (ServerLink* const servers = context.find<ServerLink>())
    context.keep(std::make_unique<std::vector<std::jthread>>(servers->start()));
}

}  // namespace

Feature enrolment_feature(config::Table&) {
  return {.start = start_enrolment, .serve = serve_enrolment};
}

}  // namespace dunlin::gateway
