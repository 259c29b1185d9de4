#include "common/api/http_api.h"

#include <atomic>

#include "common/api/endpoints.h"
#include "common/api/enrolment.h"
#include "common/api/guard.h"
#include "common/api/reading_endpoints.h"

namespace dunlin::api {

namespace {

class Serving final : public HttpApi {
 public:
  Serving(node::NodeView& node, HttpApiOptions options)
      : node_(node),
        options_(std::move(options)),
        guard_(node, options_.cells, options_.http_hosts, options_.anonymous_writes),
        metrics_({options_.version, options_.revision}) {
    log::set_level(options_.log_level);
    log::set_format(options_.log_format);
    node.on_replicated([this](const replication::Replicated&, Duration latency) {
      metrics_.observe_replication_latency(latency);
    });
    node.on_readings([this](const NodeId& origin, UtcMicros earliest) {
      if (options_.on_readings) options_.on_readings();
      events_.readings_stored(origin, earliest);
      if (readings_.followed()) wake_streams();
    });
    add_routes(http_);
    add_routes(local_);
  }
  ~Serving() override {
    stopping_.request_stop();
    node_.on_replicated({});
    node_.on_readings({});
    if (options_.tables != nullptr) (void)options_.tables->on_event({});
    events_.stop();
    http_.stop();
    local_.stop();
    https_.reset();
  }

  Result<void> start() {
    DUNLIN_TRY(start_servers());
    started_ = true;
    if (options_.tables != nullptr)
      DUNLIN_TRY(options_.tables->on_event([this](const Event& event) { on_event(event); }));
    // Wake the streaming responses, because a client may have connected during the start.
    wake_streams();
    return {};
  }
  Result<void> listen(const std::string& address) override {
    DUNLIN_ASSIGN(port_, http_.start(address));
    guard_.set_http_address(address.substr(0, address.rfind(':') + 1) + std::to_string(port_));
    if (options_.http_exposed) log::warn("http_exposed", {{"listen", address}});
    return {};
  }
  void answer_commands(FileDescriptor listener) override { local_.start(std::move(listener)); }
  int port() const override { return port_; }
  int https_port() const override { return https_port_; }

 private:
  void add_routes(http::Server& server) {
    add_endpoints(server, node_, metrics_, guard_, events_, options_, stopping_.get_token());
    readings_.add_routes(server);
    if (options_.add_routes) options_.add_routes(server, guard_);
  }

  void wake_streams() {
    if (!started_) return;
    for (http::Server* const server : {&http_, &local_, https_.get()})
      if (server != nullptr) server->wake_streams();
  }

  void on_event(const Event& event) {
    if (event.kind == Event::Kind::change) events_.table_changed(event.subject);
    if (event.kind == Event::Kind::conflict) events_.table_changed("conflicts");
    if (event.kind == Event::Kind::schema) events_.table_changed("sqlite_schema");
    if (options_.on_event) options_.on_event(event);
    wake_streams();
  }

  Result<void> start_servers() {
    if (!options_.listen.empty()) DUNLIN_TRY(listen(options_.listen));
    if (options_.https_listen.empty()) return {};
    http::ServerOptions members_only{.threads = threads_};
    DUNLIN_ASSIGN(members_only.tls, http::TlsContext::load(options_.tls));
    members_only.guard = [this](const http::Request& request) {
      return guard_.https_refusal(request);
    };
    members_only.on_no_handshake = [this](const Error& why) { guard_.note_no_handshake(why); };
    https_ = std::make_unique<http::Server>(std::move(members_only));
    add_routes(*https_);
    if (!options_.issuer.empty()) add_enrolment(*https_, options_.issuer, options_.tls.authority);
    DUNLIN_ASSIGN(https_port_, https_->start(options_.https_listen));
    return {};
  }

  node::NodeView& node_;
  HttpApiOptions options_;
  std::stop_source stopping_;
  Guard guard_;
  telemetry::Metrics metrics_;
  EventStream events_{node_, options_.database, [this] { wake_streams(); }, options_.add_engines};
  // Set once the servers have started. Only then may other threads use the HTTPS server.
  std::atomic<bool> started_ = false;
  ReadingEndpoints readings_{guard_, options_};
  const std::size_t threads_ = http::ServerOptions().threads + options_.agreed_writes_max;
  http::Server http_{
      {.threads = threads_, .guard = std::bind_front(&Guard::http_refusal, &guard_)}};
  // This server needs no guard, because the Unix socket's permissions control access.
  http::Server local_{{.threads = threads_}};
  std::unique_ptr<http::Server> https_;
  int port_ = 0, https_port_ = 0;
};

}  // namespace

Result<std::unique_ptr<HttpApi>> HttpApi::start(node::NodeView& node, HttpApiOptions options) {
  auto serving = std::make_unique<Serving>(node, std::move(options));
  DUNLIN_TRY(serving->start());
  return std::unique_ptr<HttpApi>(std::move(serving));
}

}  // namespace dunlin::api
