#include <httplib.h>
#include <unistd.h>

#include <chrono>
#include <fstream>
#include <nlohmann/json.hpp>

#include "common/base/host_port.h"
#include "common/base/wall_clock.h"
#include "gateway/enrolment/enrolment.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kBytesMax = 16 * 1024;
constexpr std::chrono::seconds kTimeout{5};

class IssuerProxy {
 public:
  explicit IssuerProxy(std::string issuer_url) : issuer_url_(std::move(issuer_url)) {}

  http::Response pass_on(const http::Request& request) {
    if (request.body.size() > kBytesMax)
      return http::problem(413, "too_large", "Content Too Large", "the request is too large");
    if (!limit_.take(request, steady_now())) {
      http::Response busy = http::problem(503, "busy", "Busy",
                                          "too many devices ask at once; try again in ten seconds");
      busy.headers.emplace_back("Retry-After", "10");
      return busy;
    }
    httplib::Client issuer(issuer_url_);
    issuer.set_connection_timeout(kTimeout);
    issuer.set_read_timeout(kTimeout);
    const httplib::Result answer = issuer.Post("/v1/enrol", request.body, "application/json");
    if (!answer)
      return http::problem(503, "issuer_not_reached", "No issuer",
                           "the issuer, which has the authority's key, does not answer");
    return {answer->status, answer->get_header_value("Content-Type"), answer->body};
  }

 private:
  const std::string issuer_url_;
  EnrolmentLimit limit_;
};

http::Response authority(const std::string& file) {
  std::ifstream in(file, std::ios::binary);
  const std::string text((std::istreambuf_iterator<char>(in)), {});
  const std::size_t pem = text.find("-----BEGIN");
  if (pem == std::string::npos)
    return http::problem(500, "io", "No authority",
                         "the gateway cannot read the authority's certificate");
  return {.content_type = "application/x-pem-file", .body = text.substr(pem)};
}

// Answers GET /v1/joining with what a new device has to know. The answer has no secret, because
// the configuration refuses credentials in the address of a broker.
http::Response joining(const daemon::NodeConfig& config, const http::Request&) {
  const DatabaseOptions& options = config.database;
  const auto membership = security::load_membership(options.data_dir);
  if (!membership.ok()) return http::problem(membership.error());
  const std::optional<security::Membership>& member = *membership;
  std::vector<std::string> brokers = options.transport.more_urls, https_urls;
  if (!options.broker_url.empty()) brokers.insert(brokers.begin(), options.broker_url);
  const std::optional<HostPort> https = HostPort::parse(config.https_listen);
  if (member && https && https->port) {
    for (const std::string& host : member->certificate.hosts())
      https_urls.push_back("https://" + HostPort{host}.bracketed() + ":" +
                           std::to_string(*https->port));
  }
  char host_name[256] = {};
  ::gethostname(host_name, sizeof host_name - 1);
  const nlohmann::json answer{{"fleet", options.fleet},
                              {"cells", options.cells},
                              {"broker_urls", brokers},
                              {"broker_login", !options.transport.username.empty()},
                              {"broker_ca", !member && !options.transport.ca_file.empty()},
                              {"certificates", member.has_value()},
                              {"enrols", !config.issuer.empty()},
                              {"https_urls", https_urls},
                              {"http_listen", config.http_listen},
                              {"anonymous_readings", config.http_anonymous_readings},
                              {"host_name", std::string(host_name)}};
  return {.body = answer.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n"};
}

}  // namespace

bool EnrolmentLimit::Share::take(const std::string& asker, Instant now) {
  // Forget all clients when there are too many. An attacker with that many addresses could avoid
  // the per-client limit anyway.
  if (of_each.size() >= kAskersMax) of_each.clear();
  const auto of_one = of_each.try_emplace(asker, kPerSecondOfOne, kBurstOfOne).first;
  return of_one->second.take(now) && of_all.take(now);
}

bool EnrolmentLimit::take(const http::Request& request, Instant now) {
  const Bytes& shown = request.client_certificate;
  const std::lock_guard lock(mutex_);
  return shown.empty() ? strangers_.take(request.client_address, now)
                       : members_.take({shown.begin(), shown.end()}, now);
}

Result<void> start_enrolment(Context& context) {
  const daemon::NodeConfig& config = context.config();
  if (config.issuer.empty()) return {};
  // A request carries a secret token, so only HTTPS serves these routes.
  const auto add = [&](const char* method, const char* path, const http::Handler& handler) {
    context.route(method, path, Permission::anybody, [handler](const http::Request& request) {
      if (request.tls) return handler(request);
      return http::problem({Errc::not_found, "devices enrol over HTTPS"});
    });
  };
  add("GET", "/v1/authority",
      [&config](const http::Request&) { return authority(config.member_files.authority); });
  add("POST", "/v1/enrol",
      std::bind_front(&IssuerProxy::pass_on, std::make_shared<IssuerProxy>(config.issuer)));
  return {};
}

Feature enrolment_feature(config::Table&) {
  return {.start = [](Context& context) {
    context.route("GET", "/v1/joining", Permission::read,
                  std::bind_front(joining, std::cref(context.config())));
    return start_enrolment(context);
  }};
}

}  // namespace dunlin::gateway
