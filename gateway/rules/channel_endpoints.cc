#include "gateway/rules/channel_endpoints.h"

#include <atomic>
#include <list>

#include "common/api/audit.h"
#include "common/api/precondition.h"
#include "common/base/text/json.h"
#include "common/feature/credential_backups.h"
#include "common/feature/server_copies.h"
#include "common/http/deferred.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kChannelTestsMax = 4;

class ChannelEndpoints {
 public:
  ChannelEndpoints(Context& context, Alerts& alerts, ChannelStore store)
      : context_(context), alerts_(alerts), store_(std::move(store)) {
    apply();
    copies_.items["channels"] = {[this] {
                                   const std::lock_guard lock(mutex_);
                                   return store_.copy();
                                 },
                                 [this](const std::string& copy) {
                                   const std::lock_guard lock(mutex_);
                                   const Result<void> replaced = store_.replace(copy);
                                   apply();
                                   return replaced;
                                 }};
  }

  http::Response list(const http::Request&) {
    const node::NodeReport report = context_.node().gaps_report();
    std::set<std::string> others;
    for (const replication::NodeStatus& each : report.nodes) {
      if (each.role != Role::gateway || each.revoked || !each.speaks || each.node == report.self)
        continue;
      for (const std::string& capability : each.speaks->capabilities)
        others.merge(announced_channels(capability));
    }
    const std::lock_guard lock(mutex_);
    return respond(store_.list(others));
  }

  http::Response get(const http::Request& request) {
    const std::lock_guard lock(mutex_);
    const Result<json> settings = store_.settings(name_in(request));
    return settings.ok() ? http::Response{.body = line_of(*settings)}
                         : http::problem(settings.error());
  }

  http::Response put(const http::Request& request) {
    if (const auto may = copies_.check_changeable(); !may.ok()) return http::problem(may.error());
    const std::string name = name_in(request);
    const std::lock_guard lock(mutex_);
    if (const auto same = check_expected(request); !same.ok()) return http::problem(same.error());
    json given = parse_json(request.body);
    if (given.is_object()) given.erase("expected");
    const char* const action = store_.settings(name).ok() ? "changed" : "added";
    const Result<void> done = store_.put(name, given);
    if (!done.ok()) return http::problem(done.error());
    apply();
    feature::update_backups_soon(context_);
    api::record_change(
        context_, {"channel", action, name, store_.channels().at(name).type, "", request.user});
    return {.body = line_of(store_.settings(name).value())};
  }

  http::Response remove(const http::Request& request) {
    if (const auto may = copies_.check_changeable(); !may.ok()) return http::problem(may.error());
    const std::lock_guard lock(mutex_);
    if (const auto same = check_expected(request); !same.ok()) return http::problem(same.error());
    const Result<void> done = store_.remove(name_in(request));
    if (!done.ok()) return http::problem(done.error());
    apply();
    feature::update_backups_soon(context_);
    api::record_change(context_, {"channel", "removed", name_in(request), "", "", request.user});
    return {.body = "{}\n"};
  }

  http::Response send_test(const http::Request& request) {
    const std::string name = name_in(request);
    const std::lock_guard lock(mutex_);
    tests_.remove_if([](const Test& each) { return each.done.load(); });
    if (tests_.size() >= kChannelTestsMax)
      return http::problem(Error{Errc::backpressure, "other tests are still running; try again"});
    const Result<ConfiguredChannel> made =
        store_.draft(name, request.body.empty() ? json::object() : parse_json(request.body));
    if (!made.ok()) return http::problem(made.error());
    api::record_change(context_, {"channel", "tested", name, made->type, "", request.user});
    const Message sample = test_message(context_.config().database.fleet, name, made->audience);
    const auto out = std::make_shared<http::Deferred>();
    Test& running = tests_.emplace_back();
    running.thread = std::jthread(
        [&running, out, channel = made->channel,
         message = made->format.compose(std::span(&sample, 1))](const std::stop_token& stop) {
          std::string reply;
          const Result<void> sent = channel->send(message, stop, &reply);
          json answer = {{"delivered", sent.ok()}};
          if (!sent.ok())
            answer["error"] = sent.error().context + (reply.empty() ? "" : ": " + reply);
          out->begin({});
          out->end(line_of(answer));
          running.done = true;
        });
    return {.deferred = out};
  }

 private:
  using json = nlohmann::json;
  struct Test {
    std::atomic<bool> done;
    std::jthread thread;
  };

  static std::string name_in(const http::Request& request) {
    return request.path.substr(std::min(request.path.size(), sizeof "/v1/channels"));
  }
  static std::string line_of(const json& value) {
    return value.dump(-1, ' ', false, json::error_handler_t::replace) + "\n";
  }

  Result<void> check_expected(const http::Request& request) const {
    api::Body body(request);
    const std::string name = name_in(request);
    const Result<json> present = store_.settings(name);
    return api::Precondition(body).check(present.ok() ? *present : json(), "the channel " + name);
  }

  void apply() {
    const Channels& channels = store_.channels();
    context_.node().announce(kChannelsCapability, channels.empty() ? "" : capability_of(channels));
    alerts_.set_channels(channels);
    context_.problems().set("channels", store_.problems());
  }

  Context& context_;
  Alerts& alerts_;
  feature::ServerCopies& copies_ = *context_.find<feature::ServerCopies>();
  std::mutex mutex_;  // guards the next two members
  ChannelStore store_;
  std::list<Test> tests_;
};

}  // namespace

void serve_channels(Context& context, Alerts& alerts, ChannelStore store) {
  using Self = ChannelEndpoints;
  Self* const self = &context.keep(std::make_unique<Self>(context, alerts, std::move(store)));
  context.route("GET", "/v1/channels", Permission::read, std::bind_front(&Self::list, self));
  context.route("GET", "/v1/channels/*", Permission::admin, std::bind_front(&Self::get, self));
  context.route("PUT", "/v1/channels/*", Permission::admin, std::bind_front(&Self::put, self));
  context.route("POST", "/v1/channels/*", Permission::admin,
                std::bind_front(&Self::send_test, self));
  context.route("DELETE", "/v1/channels/*", Permission::admin,
                std::bind_front(&Self::remove, self));
}

}  // namespace dunlin::gateway
