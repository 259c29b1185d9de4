#include "common/api/http_api.h"
#include "common/feature/server_copies.h"

#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "gateway/users/feature.h"
#include "common/api/ballast.h"
#include "common/api/endpoints.h"
#include "gateway/influxql/feature.h"
#include "common/api/read/queries.h"
#include "common/api/read/reading_endpoints.h"
#include "common/api/status/metrics.h"
#include "common/api/status/readings.h"
#include "common/api/status/replaced_nodes.h"
#include "common/api/write/write_endpoints.h"
#include "common/base/host_port.h"
#include "common/base/offer.h"
#include "common/base/problem.h"
#include "common/base/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/wall_clock.h"
#include "common/core/replication/peers/micro_peer.h"
#include "common/security/private_file.h"
#include "common/tables/service/table_endpoints.h"

namespace dunlin::api {

namespace {

QueryPool::Options pool_for(Role role) {
  if (role == Role::gateway) return {};
  return {.readers_max = 4, .readers_for_charts = 1, .idle_max = std::chrono::seconds(5)};
}

bool is_health_check(const http::Request& request) {
  return request.method == "GET" &&
         (request.path == "/healthz" || request.path == "/health" || request.path == "/ping");
}

// The parameters in the URLs of the routes under /v1. A route that is not listed takes none.
constexpr std::pair<std::string_view, std::string_view> kRouteParameters[] = {
    {"GET /v1/alerts", "state, rule"},
    {"GET /v1/changes", "table"},
    {"GET /v1/commands", "id"},
    {"GET /v1/completeness", "stream, device, from, to, snapshot"},
    {"GET /v1/configuration", "node"},
    {"GET /v1/devices", "node"},
    {"GET /v1/episodes", "condition, rule, device, from, to"},
    {"GET /v1/fetch", "node, from, to"},
    {"GET /v1/fields", "node"},
    {"GET /v1/holders", "epoch, track, entry"},
    {"GET /v1/inputs", "node"},
    {"GET /v1/inputs/definitions", "scope"},
    {"GET /v1/system", "node, log"},
    {"GET /v1/kv/*", "after"},
    {"GET /v1/limits", "node, stream, tag.KEY"},
    {"GET /v1/nodes", "node"},
    {"GET /v1/outputs", "id"},
    {"GET /v1/readings", "stream, tag.KEY"},
    {"GET /v1/release", "blob, size, offset"},
    {"GET /v1/results", "id"},
    {"GET /v1/rollouts", "id"},
    {"GET /v1/series",
     "stream, fields, values, from, to, bucket, points, node, device, label, tag.KEY, "
     "group_by, by_device, fill, hold, timezone, format, completeness, original"},
    {"GET /v1/settings", "scope"},
    {"GET /v1/sinks/check", "name, from"},
    {"GET /v1/status", "node"},
    {"GET /v1/timeline", "limit, before, kind, node, text"},
    {"POST /v1/imports", "db, policy, force"},
    {"POST /v1/quarantine", "hash, action"},
    {"POST /v1/release", "blob, size, offset"},
    {"POST /v1/sinks/replay", "name, from, again"},
    {"POST /v1/sql", "format, completeness, original, reason, dry_run, limit, write"},
};

// Makes a route refuse unknown parameters, because a mistyped filter would select everything.
void refuse_unknown_parameters(feature::Route& route) {
  const std::string title = route.method + " " + route.path;
  // InfluxDB's clients and the webhooks of other services add parameters of their own.
  if (!route.path.starts_with("/v1/") || title == "POST /v1/readings") return;
  std::string_view known;
  for (const auto& [each, names] : kRouteParameters) {
    if (each == title) known = names;
  }
  route.handler = [known, inner = std::move(route.handler)](const http::Request& request) {
    const std::string allowed = " u, p, " + std::string(known) + ",";  // u and p are credentials
    for (const auto& [name, value] : request.query) {
      if (allowed.find(name.starts_with("tag.") ? " tag.KEY," : " " + name + ",") != allowed.npos)
        continue;
      return http::problem({Errc::invalid_argument,
                            "unknown parameter " + foreign_text(name) + "; this endpoint takes " +
                                std::string(known.empty() ? "none" : known)});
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
  explicit Serving(feature::Context& context) : context_(context) {
    context_.on_status([this](feature::Status& status) {
      std::ranges::copy(guard_.problems(), std::back_inserter(status.problems));
      std::ranges::copy(passwords_.problems(), std::back_inserter(status.problems));
    });
    context_.admits_loopback = [this] { return guard_.admits_loopback(); };
    offer_copy("users", guard_.accounts());
    offer_copy("tokens", guard_.tokens());
    const DatabaseOptions& database = config_.database;
    if (database.role == Role::gateway || database.interest != InterestScope::own ||
        !database.follows.empty())
      queries_->watch_completeness(context_.node(), database.role);
    RequestBudget::keep_free(context_.log_path(), database.disk_free_min);
    add_routes(http_);
    add_routes(local_);
  }
  ~Serving() override {
    context_.node().on_replicated({});
    events_.stop();
    http_.stop();
    local_.stop();
    if (https_ != nullptr) https_->stop();
    passwords_.stop();
    guard_.stop();
    https_.reset();
  }

  Result<void> start() {
    context_.node().on_replicated([this](const replication::Replicated&, Duration latency) {
      metrics_.observe_replication_latency(latency);
    });
    context_.on_readings([this](const NodeId& origin, UtcMicros earliest) {
      events_.readings_stored(origin, earliest);
      if (readings_.followed()) wake_streams();
    });
    context_.on_event(std::bind_front(&Serving::on_event, this));
    if (!config_.https_listen.empty()) DUNLIN_TRY(start_https());
    started_ = true;
    // Wake the streaming responses, because a client may have connected during the start.
    wake_streams();
    return {};
  }
  Result<void> listen(const std::string& address) override {
    DUNLIN_ASSIGN(port_, http_.start(address));
    const std::lock_guard lock(urls_mutex_);
    http_url_ = "http://" + reachable_address(address, "127.0.0.1", port_);
    return {};
  }
  void answer_commands(FileDescriptor listener) override { local_.start(std::move(listener)); }
  std::string setup_code() override {
    const Result<std::string> code = guard_.accounts().setup_code(utc_now(), true);
    return code.ok() ? *code : "";
  }
  int port() const override { return port_; }
  int https_port() const override { return https_port_; }

 private:
  http::ServerOptions server_options(bool guarded) {
    http::ServerOptions options{.threads = threads_,
                                .is_upload = WriteEndpoints::is_upload,
                                .identify = std::bind_front(&Guard::identify, &guard_),
                                .is_health_check = is_health_check};
    if (!guarded) return options;
    options.guard = std::bind_front(&Guard::refusal, &guard_);
    options.on_no_handshake = std::bind_front(&Guard::note_no_handshake, &guard_);
    options.on_unreadable = std::bind_front(&Guard::note_unreadable, &guard_);
    options.trusted_proxies = config_.trusted_proxies;
    return options;
  }

  void offer_copy(const char* name, auto& store) {
    feature::ServerCopies* const copies = context_.find<feature::ServerCopies>();
    if (copies == nullptr) return;
    copies->items[name] = {[&store] { return store.copy(); },
                           [this, &store](const std::string& copy) {
                             const Result<void> saved = store.replace(copy);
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

  void add_routes(http::Server& server) {
    serve(server, access_routes(context_, guard_, passwords_,
                                std::bind_front(&Serving::add_addresses, this)));
    serve(server, node_routes(context_, guard_, events_, queries_));
    serve(server, influx_routes_);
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
  }

  http::Response scrape() {
    const node::NodeReport report = in_service(context_.node().report(), context_.log_path());
    telemetry::MetricsPage page;
    add_process_metrics(page, config_.member_files.certificate);
    add_node_metrics(page, report);
    page.counter("dunlin_http_refused_total", "Requests refused, by reason.")
        .add_all("reason", guard_.refused());
    const QueryPool::Load queries = queries_->load();
    page.gauge("dunlin_queries_running", "Queries over HTTP that run now.").add(queries.running);
    page.gauge("dunlin_queries_waiting", "Queries over HTTP that wait for a reader.")
        .add(queries.waiting);
    context_.problems().set("metrics", newest_.add_to(page, report.now.utc));
    context_.add_metrics(page);
    return {.content_type = Metrics::kContentType, .body = metrics_.render(std::move(page))};
  }

  void wake_streams() {
    if (!started_) return;
    for (http::Server* const server : {&http_, &local_, https_.get()})
      if (server != nullptr) server->wake_streams();
  }

  void on_event(const Event& event) {
    table_events_.push(event);
    if (event.kind == Event::Kind::change) events_.table_changed(event.subject);
    if (event.kind == Event::Kind::conflict) events_.table_changed("conflicts");
    if (event.kind == Event::Kind::schema) events_.table_changed("sqlite_schema");
    wake_streams();
  }

  void add_addresses(nlohmann::json& session) {
    const std::lock_guard lock(urls_mutex_);
    if (!http_url_.empty()) session["http_url"] = http_url_;
    if (https_url_.empty()) return;
    session["https_url"] = https_url_;
    session["https_fingerprints"] = tls_->fingerprints();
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
    http::ServerOptions options = server_options(true);
    options.tls = tls_;
    // The TLS of BusyBox is too old for us, and no bare device trusts our certificate.
    if (!config_.issuer.empty()) options.plain_prefix = offer::kPath;
    https_ = std::make_unique<http::Server>(std::move(options));
    add_routes(*https_);
    DUNLIN_ASSIGN(https_port_, https_->start(config_.https_listen));
    const std::lock_guard lock(urls_mutex_);
    https_url_ = "https://" + reachable_address(config_.https_listen, https_names(config_).front(),
                                                public_https_port(config_, https_port_));
    return {};
  }

  feature::Context& context_;
  const daemon::NodeConfig& config_ = context_.config();
  const std::string folder_ = std::filesystem::path(context_.log_path()).parent_path().string();
  Guard guard_{context_.node(), config_, folder_, [this] { wake_streams(); },
               context_.find<feature::ServerCopies>()};
  Ballast ballast_{folder_,
                   config_.database.role == Role::gateway ? config_.database.disk_free_min : 0};
  PasswordQueue passwords_;
  std::shared_ptr<http::TlsContext> tls_;
  std::mutex urls_mutex_;
  std::string http_url_, https_url_;
  Metrics metrics_;
  tables::EventBuffer table_events_;
  Readings newest_{context_.log_path(), config_.http_readings};
  EventStream events_{context_, [this] { wake_streams(); }};
  // Set once the servers have started. Only then may other threads use the HTTPS server.
  std::atomic<bool> started_ = false;
  ReadingEndpoints readings_{context_};
  WriteEndpoints writes_{context_, guard_.refused_writers()};
  // All servers share the queries, so that their limits hold for the whole program.
  const std::shared_ptr<Queries> queries_ =
      std::make_shared<Queries>(context_.log_path(), context_.archives, context_.agreed_writes_max,
                                context_.stopping(), pool_for(config_.database.role));
  const std::vector<feature::Route> influx_routes_ =
      influx_query_routes(context_, guard_, queries_);
  const std::size_t threads_ = http::ServerOptions().threads + context_.agreed_writes_max;
  http::Server http_{server_options(true)};
  // This server needs no guard, because the Unix socket's permissions control access.
  http::Server local_{server_options(false)};
  std::unique_ptr<http::Server> https_;
  int port_ = 0, https_port_ = 0;
};

}  // namespace

Result<HttpApi*> HttpApi::start(feature::Context& context) {
  Serving& serving = context.keep(std::make_unique<Serving>(context));
  DUNLIN_TRY(serving.start());
  return &serving;
}

}  // namespace dunlin::api
