#include "common/api/http_api.h"

#include <unistd.h>

#include <filesystem>
#include <mutex>

#include "common/api/auth/credential_endpoints.h"
#include "common/api/ballast.h"
#include "common/api/endpoints.h"
#include "common/api/read/queries.h"
#include "common/api/read/reading_endpoints.h"
#include "common/api/status/metrics.h"
#include "common/api/status/problem_metrics.h"
#include "common/api/status/quota_watch.h"
#include "common/api/status/readings.h"
#include "common/api/status/replaced_nodes.h"
#include "common/api/status/silence_watch.h"
#include "common/api/write/write_endpoints.h"
#include "common/base/net/host_port.h"
#include "common/base/offer.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/feature/server_copies.h"
#include "common/http/sensor_port.h"
#include "common/security/private_file.h"
#include "common/tables/service/table_endpoints.h"

namespace dunlin::api {

namespace {

QueryPool::Options pool_for(Role role) {
  if (role == Role::gateway) return {};
  return {.readers_max = 4,
          .readers_for_charts = 1,
          .idle_max = std::chrono::seconds(5),
          .spool_bytes_max = 64 << 20};
}

bool is_health_check(const http::Request& request) {
  return request.method == "GET" &&
         (request.path == "/healthz" || request.path == "/health" || request.path == "/ping");
}

// Makes a route refuse the parameters that it has not declared.
void refuse_unknown_parameters(feature::Route& route) {
  // InfluxDB's clients add parameters of their own.
  if (!route.path.starts_with("/v1/") ||
      std::ranges::count(route.parameters, std::string(feature::kAnyParameter)) > 0)
    return;
  route.handler = [known = route.parameters,
                   inner = std::move(route.handler)](const http::Request& request) {
    for (const auto& [name, value] : request.query) {
      const bool is_credential = name == "u" || name == "p";
      const std::string declared = name.starts_with("tag.") ? "tag.KEY" : name;
      if (is_credential || std::ranges::count(known, declared) > 0) continue;
      return http::problem({Errc::invalid_argument, "unknown parameter " + foreign_text(name) +
                                                        "; this endpoint takes " +
                                                        (known.empty() ? "none" : joined(known))});
    }
    return inner(request);
  };
}

// Returns HOST:PORT for a link. `own_name` replaces a wildcard address.
std::string reachable_address(const std::string& listen, const std::string& own_name, int port) {
  HostPort at = HostPort::parse(listen).value_or(HostPort());
  if (at.host == "0.0.0.0" || at.host == "::") at.host = own_name;
  return at.bracketed() + ":" + std::to_string(port);
}

// Returns the names of this gateway for HTTPS, the best one first.
std::vector<std::string> https_names(const daemon::NodeConfig& config) {
  const auto membership = security::load_membership(config.database.data_dir);
  if (membership.ok() && *membership && !(*membership)->certificate.hosts().empty())
    return (*membership)->certificate.hosts();
  std::vector<std::string> names = config.http_hosts;
  if (char own[256] = {}; ::gethostname(own, sizeof own - 1) == 0 && own[0] != 0)
    names.insert(names.end(), {std::string(own), std::string(own) + ".local"});
  for (const char* const name : {"localhost", "127.0.0.1"}) names.emplace_back(name);
  return names;
}

// Returns the port at which other machines reach HTTPS. A server may have a proxy in front.
int public_https_port(const daemon::NodeConfig& config, int own_port) {
  const auto membership = security::load_membership(config.database.data_dir);
  if (!membership.ok() || !*membership) return own_port;
  const security::Server* const server =
      (*membership)->addresses.servers.find((*membership)->certificate.node());
  return server == nullptr ? own_port : server->https_port;
}

class Serving final : public HttpApi {
 public:
  Serving(feature::Context& context, std::function<std::string()> no_route_advice)
      : context_(context), no_route_advice_(std::move(no_route_advice)) {
    context_.on_status([this](feature::Status& status) {
      std::ranges::copy(guard_.problems(), std::back_inserter(status.problems));
    });
    offer_tokens_to_servers();
    const LogDatabaseOptions& database = config_.database;
    if (database.role != Role::agent || database.interest != InterestScope::own ||
        !database.follows.empty())
      queries_.watch_completeness(context_.node(), database.role);
    RequestBudget::keep_free(context_.log_path(), database.disk_free_min);
  }

  Guard& guard() override { return guard_; }
  Queries& queries() override { return queries_; }
  QuotaWatch& quotas() override { return quotas_; }
  void wake_streams() override {
    const std::lock_guard lock(mutex_);
    for (http::Server* const server : running_) server->wake_streams();
  }
  Addresses addresses() const override {
    const std::lock_guard lock(mutex_);
    return {http_url_, https_url_,
            https_url_.empty() ? std::vector<std::string>() : tls_->fingerprints()};
  }

  Result<void> start() override {
    // The context ends its parts in reverse order, so this one stops the servers before any feature
    // ends.
    context_.keep(std::make_unique<Stopper>(*this));
    context_.node().on_replicated([this](const replication::Replicated&, Duration latency) {
      metrics_.observe_replication_latency(latency);
    });
    context_.on_readings([this](const NodeId&, UtcMicros) {
      if (readings_.followed()) wake_streams();
    });
    context_.on_event([this](const Event& event) {
      table_events_.push(event);
      wake_streams();
    });
    http_ = make_server(guarded_options());
    // This server needs no guard, because the Unix socket's permissions control access.
    local_ = make_server(server_options());
    if (!config_.https_listen.empty()) DUNLIN_TRY(start_https());
    return {};
  }
  Result<void> listen(const std::string& address) override {
    Result<int> port = http_->start(address);
    if (!port.ok() && port.error().reason == http::kAddressInUse)
      return {Errc::io, port.error().context + "; set another `listen` in [http]"};
    DUNLIN_ASSIGN(port_, std::move(port));
    note_running(*http_);
    const std::lock_guard lock(mutex_);
    http_url_ = "http://" + reachable_address(address, "127.0.0.1", port_);
    return {};
  }
  void answer_commands(FileDescriptor listener) override {
    local_->start(std::move(listener));
    note_running(*local_);
  }
  int port() const override { return port_; }
  int https_port() const override { return https_port_; }

 private:
  struct Stopper {
    explicit Stopper(Serving& its_api) : api(its_api) {}
    ~Stopper() { api.stop(); }
    Serving& api;
  };

  // Ends all requests, and all threads that run code of features.
  void stop() {
    context_.node().on_replicated({});
    {
      const std::lock_guard lock(mutex_);
      running_.clear();
    }
    http_.reset();
    local_.reset();
    https_.reset();
    queries_.stop();
  }

  void note_running(http::Server& server) {
    const std::lock_guard lock(mutex_);
    running_.push_back(&server);
    server.wake_streams();  // a client may have connected already
  }

  http::ServerOptions server_options() {
    return {.threads = http::ServerOptions().threads + queries_.agreed_writes_max(),
            .no_route_advice = no_route_advice_,
            .is_upload = WriteEndpoints::is_upload,
            .identify =
                [this](http::Request& request) {
                  request.quick = guard_.identify(request) && writes_.is_quick(request);
                },
            .is_health_check = is_health_check};
  }

  http::ServerOptions guarded_options() {
    http::ServerOptions options = server_options();
    options.guard = std::bind_front(&Guard::refusal, &guard_);
    options.on_no_handshake = std::bind_front(&Guard::note_no_handshake, &guard_);
    options.on_unreadable = std::bind_front(&Guard::note_unreadable, &guard_);
    options.trusted_proxies = config_.trusted_proxies;
    return options;
  }

  void offer_tokens_to_servers() {
    feature::ServerCopies* const copies = context_.find<feature::ServerCopies>();
    if (copies == nullptr) return;
    copies->items["tokens"] = {[this] { return guard_.tokens().copy(); },
                               [this](const std::string& copy) {
                                 const Result<void> saved = guard_.tokens().replace(copy);
                                 guard_.end_revoked_requests();
                                 return saved;
                               }};
  }

  void use_ballast(feature::Route& route) {
    route.handler = [this, inner = std::move(route.handler)](const http::Request& request) {
      ballast_.release_if_full();
      return inner(request);
    };
  }

  void serve(http::Server& server, std::vector<feature::Route> routes) {
    for (feature::Route& route : routes) {
      refuse_unknown_parameters(route);
      if (route.method != "GET" && route.permission >= feature::Permission::write)
        use_ballast(route);
    }
    guard_.serve(server, routes);
  }

  std::unique_ptr<http::Server> make_server(http::ServerOptions options) {
    auto made = std::make_unique<http::Server>(std::move(options));
    http::Server& server = *made;
    serve(server, token_routes(context_, guard_));
    serve(server, node_routes(context_, *this));
    serve(server, readings_.routes());
    serve(server, writes_.routes());
    serve(server, {{"GET", "/metrics", feature::Permission::read,
                    [this](const http::Request&) { return scrape(); }}});
    // An event may quote a refused write, so readers do not get events.
    serve(server, {{"GET", "/v1/events", feature::Permission::write, [this](const http::Request&) {
                      return context_.tables() == nullptr ? Queries::no_tables()
                                                          : table_events_.open();
                    }}});
    serve(server, context_.routes());
    return made;
  }

  http::Response scrape() {
    node::NodeReport report = context_.node().report();
    quotas_.add_to(report);
    report = in_service(std::move(report), context_.log_path());
    telemetry::MetricsPage page;
    add_process_metrics(page, config_.member_files.certificate);
    std::set<NodeId> troubled = add_problem_metrics(page, report, context_.status());
    troubled.merge(silences_.add_to(page, report));
    add_node_metrics(page, report, troubled);
    page.counter("dunlin_http_refused_total", "Requests refused, by reason.")
        .add_all("reason", guard_.refused());
    const QueryPool::Load queries = queries_.load();
    page.gauge("dunlin_queries_running", "Queries over HTTP that run now.").add(queries.running);
    page.gauge("dunlin_queries_waiting", "Queries over HTTP that wait for a reader.")
        .add(queries.waiting);
    context_.problems().set("metrics", newest_.add_to(page, report.now.utc));
    context_.add_metrics(page);
    return {.content_type = Metrics::kContentType, .body = metrics_.render(std::move(page))};
  }

  Result<http::TlsFiles> tls_files() const {
    const auto& [certificate, key, authority] = config_.member_files;
    const std::string &own = config_.own_certificate, &own_key = config_.own_key;
    if (!certificate.empty()) return http::TlsFiles{certificate, key, authority, own, own_key};
    if (!own.empty()) return http::TlsFiles{own, own_key, ""};
    return http::self_signed_files(folder_, https_names(config_), security::write_private_file);
  }

  Result<void> start_https() {
    DUNLIN_ASSIGN(const http::TlsFiles files, tls_files());
    DUNLIN_ASSIGN(tls_, http::TlsContext::load(files));
    http::ServerOptions options = guarded_options();
    options.tls = tls_;
    // The TLS of BusyBox is too old for us, and no bare device trusts our certificate.
    if (!config_.issuer.empty()) options.plain_prefix = offer::kPath;
    https_ = make_server(std::move(options));
    DUNLIN_ASSIGN(https_port_, https_->start(config_.https_listen));
    note_running(*https_);
    const std::string address =
        reachable_address(config_.https_listen, https_names(config_).front(),
                          public_https_port(config_, https_port_));
    const std::lock_guard lock(mutex_);
    https_url_ = "https://" + address;
    return {};
  }

  feature::Context& context_;
  const daemon::NodeConfig& config_ = context_.config();
  const std::string folder_ = std::filesystem::path(context_.log_path()).parent_path().string();
  const std::function<std::string()> no_route_advice_;
  mutable std::mutex mutex_;  // guards the next two lines
  std::vector<http::Server*> running_;
  std::string http_url_, https_url_;
  Guard guard_{context_.node(), config_, folder_, [this] { wake_streams(); },
               context_.find<feature::ServerCopies>()};
  Ballast ballast_{folder_,
                   config_.database.role == Role::gateway ? config_.database.disk_free_min : 0};
  std::shared_ptr<http::TlsContext> tls_;
  Metrics metrics_;
  tables::EventBuffer table_events_;
  Readings newest_{context_.log_path(), config_.http_readings};
  QuotaWatch quotas_{context_.log_path()};
  SilenceWatch silences_{SilenceWatch::stored_in(context_.log_path()),
                         context_.config().database.data_dir + "/silent_sensors"};
  ReadingEndpoints readings_{context_};
  WriteEndpoints writes_{context_, guard_.refused_writers()};
  Queries queries_{context_.log_path(), context_.stopping(), pool_for(config_.database.role)};
  std::unique_ptr<http::Server> http_, local_, https_;
  int port_ = 0, https_port_ = 0;
};

}  // namespace

HttpApi& HttpApi::attach(feature::Context& context, std::function<std::string()> no_route_advice) {
  return context.keep<HttpApi>(std::make_unique<Serving>(context, std::move(no_route_advice)));
}

}  // namespace dunlin::api
