#include "gateway/sinks/sinks.h"

#include <algorithm>

#include "common/api/guard.h"
#include "common/base/time_parser.h"
#include "common/config/nearest.h"
#include "common/formats/format_table.h"
#include "common/http/server.h"
#include "gateway/sinks/sink_check.h"

namespace dunlin::gateway {

namespace {

// Requests a stop after some time, or as soon as `outer` does.
class Deadline {
 public:
  Deadline(std::chrono::seconds timeout, const std::stop_token& outer)
      : thread_([timeout, source = source_](const std::stop_token& ended) mutable {
          std::mutex mutex;
          std::unique_lock lock(mutex);
          std::condition_variable_any().wait_for(lock, ended, timeout, [] { return false; });
          source.request_stop();
        }),
        on_outer_(outer, [this] { source_.request_stop(); }) {}
  std::stop_token token() const { return source_.get_token(); }

 private:
  std::stop_source source_;
  std::jthread thread_;
  std::stop_callback<std::function<void()>> on_outer_;
};

// A check must end before the command `dunlin` gives up, which it does after 60 s. A history query
// must end sooner, because it holds up all other queries.
constexpr std::chrono::seconds kCheckTimeout{50}, kHistoryTimeout{10};

http::Response response_of(const Result<SqlResult>& table) {
  if (!table.ok()) return http::problem(table.error());
  return {.body = query::format_json(*table) + "\n"};
}

}  // namespace

Sinks::Sinks(const std::vector<SinkConfig>& configs, const DatabaseOptions& gateway)
    : log_path_(gateway.data_dir + "/log.db") {
  for (const SinkConfig& config : configs)
    sinks_.push_back(std::make_unique<Sink>(config, gateway));
}

std::vector<std::jthread> Sinks::start(Database& gateway) {
  std::vector<std::jthread> threads;
  for (const std::unique_ptr<Sink>& sink : sinks_) {
    threads.emplace_back([this, sink = sink.get(), &gateway](const std::stop_token& stop) {
      sink->run(gateway.node_id(), stop, &gateway.node());
      stopping_.request_stop();
    });
  }
  return threads;
}

bool Sinks::are_settled(const LogId& log, const Interval& entries) const {
  return std::ranges::all_of(sinks_,
                             [&](const auto& sink) { return sink->is_settled(log, entries); });
}

void Sinks::add_to(api::HttpApiOptions& options) {
  options.add_routes = [this, earlier = options.add_routes](http::Server& server,
                                                            api::Guard& guard) {
    earlier(server, guard);
    add_routes(server, guard);
  };
  if (sinks_.empty()) return;
  options.on_event = [this, earlier = options.on_event](const Event& event) {
    earlier(event);
    for (const std::unique_ptr<Sink>& sink : sinks_) {
      if (event.kind == Event::Kind::change) sink->table_changed(event.subject);
      if (event.kind == Event::Kind::conflict) sink->table_changed("conflicts");
      if (event.kind == Event::Kind::schema) sink->table_changed("");
    }
  };
  options.on_readings = [this] {
    for (const std::unique_ptr<Sink>& sink : sinks_) sink->readings_stored();
  };
  options.add_engines = [this, earlier = options.add_engines](telemetry::Snapshot& snapshot) {
    earlier(snapshot);
    for (const std::unique_ptr<Sink>& sink : sinks_) snapshot.sinks.push_back(sink->state());
  };
  if (std::ranges::any_of(sinks_,
                          [](const auto& sink) { return sink->config().output.answers_series; }))
    options.history = std::bind_front(&Sinks::history, this);
}

void Sinks::add_routes(http::Server& server, api::Guard& guard) {
  server.route("GET", "/v1/sinks", [this](const http::Request&) { return response_of(list()); });
  server.route("GET", "/v1/sinks/check",
               [this](const http::Request& request) { return response_of(check(request)); });
  server.route("POST", "/v1/sinks/replay", [this, &guard](const http::Request& request) {
    const std::optional<http::Response> refused = guard.write_refusal(request);
    return refused ? *refused : response_of(replay(request));
  });
}

Result<Sink*> Sinks::sink_of(const http::Request& request) const {
  const std::string name = request.parameter("name").value_or("");
  std::vector<std::string> names;
  for (const std::unique_ptr<Sink>& sink : sinks_) {
    if (sink->config().name == name) return sink.get();
    names.push_back(sink->config().name);
  }
  return {Errc::not_found,
          "no sink is called \"" + name + "\"" + config::did_you_mean(name, names)};
}

Result<UtcMicros> Sinks::from_of(const http::Request& request) const {
  const std::optional<std::string> text = request.parameter("from");
  if (!text) return std::numeric_limits<UtcMicros>::min();
  return parse_time_argument(*text);
}

Result<SqlResult> Sinks::list() const {
  SqlResult out{{"sink", "type", "state", "gateways", "lag_seconds", "waiting_entries",
                 "replay_entries", "skipped_entries", "lost_entries", "problem"}};
  const auto number = [](std::uint64_t value) { return static_cast<std::int64_t>(value); };
  for (const std::unique_ptr<Sink>& sink : sinks_) {
    const telemetry::Snapshot::Sink state = sink->state();
    out.rows.push_back({state.name, state.type,
                        state.up              ? "up"
                        : state.error.empty() ? "starting"
                                              : "down",
                        number(state.gateways), std::int64_t{state.lag / std::chrono::seconds(1)},
                        number(state.waiting_entries), number(state.replay_entries),
                        number(state.skipped_entries), number(state.lost_entries),
                        state.error.empty() ? state.problem : state.error});
  }
  return out;
}

Result<SqlResult> Sinks::check(const http::Request& request) {
  DUNLIN_ASSIGN(const Sink* const sink, sink_of(request));
  DUNLIN_ASSIGN(const UtcMicros from, from_of(request));
  if (const telemetry::Snapshot::Sink state = sink->state(); !state.error.empty())
    return {Errc::io, "the sink " + state.name + " is down: " + state.error};
  // Run one check at a time. Checks are slow, and could otherwise occupy all threads of the server.
  if (checking_.exchange(true)) return {Errc::backpressure, "another check is running; try again"};
  const Deadline deadline(kCheckTimeout, stopping_.get_token());
  Result<SqlResult> table = check_sink(*sink, log_path_, from, deadline.token());
  checking_ = false;
  if (table.ok() || !deadline.token().stop_requested()) return table;
  return {Errc::timeout, "the check takes too long; check a shorter time with --from"};
}

Result<SqlResult> Sinks::replay(const http::Request& request) {
  DUNLIN_ASSIGN(Sink* const sink, sink_of(request));
  const std::string again = request.parameter("again").value_or("false");
  if (!request.parameter("from") || (again != "true" && again != "false"))
    return {Errc::invalid_argument, "a replay needs the parameter from; again is true or false"};
  DUNLIN_ASSIGN(const UtcMicros from, from_of(request));
  DUNLIN_ASSIGN(const auto logs, StoredLogs::open(log_path_, {}));
  DUNLIN_ASSIGN(const Entries entries, logs->entries_since(from));
  DUNLIN_ASSIGN(const std::uint64_t count, sink->replay(entries, again == "true"));
  return SqlResult{{"entries"}, {{static_cast<std::int64_t>(count)}}};
}

// Requests old readings from every external database that stores the stream, because a database
// that was added later has less history.
query::HistoryAnswer Sinks::history(const query::HistoryQuestion& question) const {
  std::map<std::tuple<UtcMicros, std::string, std::string>, query::HistoryLine> fullest;
  query::HistoryAnswer answer;
  const Deadline deadline(kHistoryTimeout, stopping_.get_token());
  for (const std::unique_ptr<Sink>& sink : sinks_) {
    const SinkConfig& config = sink->config();
    if (!config.output.answers_series || !config.filter.takes_stream(question.stream)) continue;
    const auto output = sink->state().up ? sink->connect(deadline.token())
                                         : Error{Errc::not_connected, "it is not connected"};
    const auto lines = output.ok() ? (*output)->series(question) : output.error();
    if (!lines.ok()) {
      const bool late = deadline.token().stop_requested();
      answer.failure = "the sink " + config.name + " did not answer" +
                       (late ? " in time" : ": " + lines.error().context);
      continue;
    }
    for (const query::HistoryLine& line : *lines) {
      query::HistoryLine& known = fullest[{line.time, line.node, line.field}];
      if (line.count > known.count) known = line;
    }
  }
  for (auto& [bucket, line] : fullest) answer.lines.push_back(std::move(line));
  return answer;
}

}  // namespace dunlin::gateway
