#include "gateway/feature.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <thread>

#include "common/api/read/queries.h"
#include "common/base/config/nearest.h"
#include "common/base/problems/problem_table.h"
#include "common/base/time/time_parser.h"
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

// A check must end before the command `dunlin` gives up, which it does after 60 s. A question to an
// archive must end sooner, because a query waits for it.
constexpr std::chrono::seconds kCheckTimeout{50}, kArchiveTimeout{10};

constexpr Duration kSinkLagMax = std::chrono::minutes(10);  // as in docker/prometheus/rules

// Prometheus would add up the sink's and the scrape's series of a sensor if they had one name. So
// this gives another name to the page's values of all streams that go to Prometheus by a sink.
void rename_sent_readings(const std::vector<SinkConfig>& sinks, telemetry::MetricsPage& page) {
  using Family = telemetry::MetricsPage::Family;
  const auto scraped = std::ranges::find(page.families, "dunlin_reading", &Family::name);
  if (scraped == page.families.end()) return;
  const auto stays = [&](const auto& sample) {
    return std::ranges::none_of(sample.second, [&](const auto& label) {
      return label.first == "stream" && std::ranges::any_of(sinks, [&](const SinkConfig& sink) {
               return sink.type == "prometheus" && sink.filter.takes_stream(label.second);
             });
    });
  };
  auto& samples = scraped->samples;
  const auto sent = std::stable_partition(samples.begin(), samples.end(), stays);
  if (sent == samples.end()) return;
  page.gauge("dunlin_reading_latest", "Newest value of a field whose readings a sink sends.")
      .samples.assign(std::make_move_iterator(sent), std::make_move_iterator(samples.end()));
  samples.erase(sent, samples.end());
}

// All sinks of a gateway, and their HTTP endpoints. Thread-safe.
class Sinks {
 public:
  explicit Sinks(std::vector<SinkConfig> configs) : configs_(std::move(configs)) {}
  void prepare(Setup& setup);
  Result<void> start(Context& context);

 private:
  void add_metrics(telemetry::MetricsPage& page) const;
  void add_status(feature::Status& status) const;
  // Returns the sink that the parameter `name` names.
  Result<Sink*> sink_of(const http::Request& request) const;
  Result<UtcMicros> from_of(const http::Request& request) const;
  Result<SqlResult> list() const;
  Result<SqlResult> check(const http::Request& request);
  Result<SqlResult> replay(const http::Request& request);
  series::Archive::Answer ask(const Sink* sink, const series::Archive::Question& question) const;

  const std::vector<SinkConfig> configs_;
  std::string log_path_;
  std::vector<std::unique_ptr<Sink>> sinks_;
  std::stop_token stopping_;  // cancels running checks and questions at shutdown
  std::atomic<bool> checking_ = false;
  bool follows_history_ = false;
};

void Sinks::prepare(Setup& setup) {
  for (const SinkConfig& config : configs_)
    sinks_.push_back(std::make_unique<Sink>(config, setup.database));
  follows_history_ = setup.on_rewrite != nullptr;
  if (follows_history_ && !sinks_.empty()) {
    *setup.on_rewrite = [this](const series::Rewrite& rewrite) {
      for (const std::unique_ptr<Sink>& sink : sinks_) sink->point_rewritten(rewrite);
    };
  }
  // Retention by age may delete only entries that no sink still needs.
  setup.database.may_expire = [this](const LogId& log, const Interval& entries) {
    return std::ranges::all_of(sinks_,
                               [&](const auto& sink) { return sink->is_settled(log, entries); });
  };
}

Result<void> Sinks::start(Context& context) {
  using http::Request;
  if (!follows_history_)
    return {Errc::unsupported, "the feature sinks must come after the feature history"};
  log_path_ = context.log_path();
  stopping_ = context.stopping();
  context.route("GET", "/v1/sinks", Permission::read,
                [this](const Request&) { return respond(list()); });
  context.route("GET", "/v1/sinks/check", Permission::read,
                [this](const Request& request) { return respond(check(request)); },
                {"name", "from"});
  context.route("POST", "/v1/sinks/replay", Permission::write,
                [this](const Request& request) { return respond(replay(request)); },
                {"name", "from", "again"});
  if (sinks_.empty()) return {};
  context.on_metrics(std::bind_front(&Sinks::add_metrics, this));
  context.on_status(std::bind_front(&Sinks::add_status, this));
  auto& threads = context.keep(std::make_unique<std::vector<std::jthread>>());
  for (const std::unique_ptr<Sink>& each : sinks_) {
    Sink* const sink = each.get();
    if (sink->config().output.answers_series) {
      api_of(context).queries().add_archive(
          {[sink](const std::string& stream) { return sink->config().filter.takes_stream(stream); },
           std::bind_front(&Sink::output_is_older, sink),
           std::bind_front(&Sinks::ask, this, sink)});
    }
    context.on_readings([sink](const NodeId&, UtcMicros) { sink->readings_stored(); });
    context.on_event([sink](const Event& event) {
      if (event.kind == Event::Kind::change) sink->table_changed(event.subject);
      if (event.kind == Event::Kind::conflict) sink->table_changed("conflicts");
      if (event.kind == Event::Kind::schema) sink->table_changed("");
    });
    threads.emplace_back([sink, id = context.database().node_id(), &node = context.node()](
                             const std::stop_token& stop) { sink->run(id, stop, &node); });
  }
  return {};
}

void Sinks::add_metrics(telemetry::MetricsPage& page) const {
  rename_sent_readings(configs_, page);
  std::vector<SinkState> states;
  for (const std::unique_ptr<Sink>& sink : sinks_) states.push_back(sink->state());
  const auto add = [&](telemetry::MetricsPage::Family& family, auto value) {
    for (const SinkState& state : states)
      family.add(std::invoke(value, state), {{"sink", state.name}});
  };
  add(page.gauge("dunlin_sink_up", "1 while the sink's output answers."), &SinkState::up);
  add(page.gauge("dunlin_sink_gateways", "Gateways that write to the sink's output."),
      &SinkState::gateways);
  add(page.gauge("dunlin_sink_lag_seconds",
                 "How long the log furthest behind has waited for the sink."),
      [](const SinkState& state) { return std::chrono::duration<double>(state.lag).count(); });
  add(page.gauge("dunlin_sink_waiting_entries",
                 "Entries that the sink has to send, without replays."),
      &SinkState::waiting_entries);
  add(page.gauge("dunlin_sink_replay_entries", "Entries of replays that the sink has to send."),
      &SinkState::replay_entries);
  add(page.gauge("dunlin_sink_lost_entries",
                 "Entries that were deleted before the output had them."),
      &SinkState::lost_entries);
  add(page.counter("dunlin_sink_readings_total", "Readings that the sink has delivered."),
      &SinkState::readings);
  add(page.counter("dunlin_sink_refused_readings_total",
                   "Readings that the output will never take."),
      &SinkState::refused_readings);
  add(page.counter("dunlin_sink_failures_total",
                   "Failed attempts to reach the output or to write."),
      &SinkState::failures);
}

void Sinks::add_status(feature::Status& status) const {
  std::vector<Problem>& out = status.problems;
  nlohmann::json rows;
  for (const std::unique_ptr<Sink>& each : sinks_) {
    const SinkState sink = each->state();
    rows.push_back({{"name", sink.name},
                    {"type", sink.type},
                    {"up", sink.up},
                    {"lag_seconds", sink.lag / std::chrono::seconds(1)},
                    {"replay_entries", sink.replay_entries}});
    const std::string subject = "The sink " + sink.name;
    const ProblemDetails details{.subject = "sink " + sink.name};
    if (!sink.error.empty()) {
      out.push_back(make_problem("sink_down", subject + " is down: " + sink.error, details));
    } else if (sink.lag > kSinkLagMax) {
      out.push_back(
          make_problem("sink_down", subject + " is more than ten minutes behind.", details));
    }
    if (!sink.problem.empty())
      out.push_back(make_problem("sink_problem", subject + " reports: " + sink.problem, details));
    for (const std::string& failure : sink.not_corrected)
      out.push_back(make_notice("sink_not_corrected", subject + " " + failure + "."));
    if (!sink.rewritten.empty())
      out.push_back(make_notice(
          "sink_not_corrected",
          subject +
              " may keep earlier values of points that were written again, as in the stream " +
              foreign_text(sink.rewritten) + "."));
    if (sink.undated_at != 0)
      out.push_back(make_notice(
          "sink_not_corrected",
          subject +
              " has sent readings without a time, and does not add times that arrive later."));
    if (sink.lost_entries > 0)
      out.push_back(make_notice(
          "sink_lost",
          subject + " lacks readings that were damaged, missing or expired before it sent them."));
  }
  status.members["sinks"] = rows.dump();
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
                 "replay_entries", "skipped_entries", "lost_entries", "problem", "refused_readings",
                 "refused_reason", "refused_at"}};
  const auto number = [](std::uint64_t value) { return static_cast<std::int64_t>(value); };
  for (const std::unique_ptr<Sink>& sink : sinks_) {
    const SinkState state = sink->state();
    std::string problem = state.error.empty() ? state.problem : state.error;
    for (const std::string& failure : state.not_corrected)
      problem += (problem.empty() ? "" : "; ") + failure;
    out.rows.push_back({state.name, state.type,
                        state.up              ? "up"
                        : state.error.empty() ? "starting"
                                              : "down",
                        number(state.gateways), std::int64_t{state.lag / std::chrono::seconds(1)},
                        number(state.waiting_entries), number(state.replay_entries),
                        number(state.skipped_entries), number(state.lost_entries), problem,
                        number(state.missing_by_refusal), SqlValue(), SqlValue()});
    if (state.missing_by_refusal == 0 || state.refused_at == 0) continue;
    SqlValues& row = out.rows.back();
    row[row.size() - 2] = state.refusal;
    row.back() = state.refused_at;
  }
  return out;
}

Result<SqlResult> Sinks::check(const http::Request& request) {
  DUNLIN_ASSIGN(const Sink* const sink, sink_of(request));
  DUNLIN_ASSIGN(const UtcMicros from, from_of(request));
  if (const SinkState state = sink->state(); !state.error.empty())
    return {Errc::io, "the sink " + state.name + " is down: " + state.error};
  // Run one check at a time. Checks are slow, and could otherwise occupy all threads of the server.
  if (checking_.exchange(true)) return {Errc::backpressure, "another check is running; try again"};
  const Deadline deadline(kCheckTimeout, stopping_);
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
  if (count > 0 && sink->config().output.keeps != OutputConfig::Keeps::last_write) {
    DUNLIN_ASSIGN(const auto corrections, series::CorrectionWatch(log_path_).get());
    logs->follow(corrections);
    DUNLIN_TRY(logs->changed(true));
    DUNLIN_TRY(logs->find_rewrites(from, std::bind_front(&Sink::point_rewritten, sink)));
  }
  return SqlResult{{"entries"}, {{static_cast<std::int64_t>(count)}}};
}

series::Archive::Answer Sinks::ask(const Sink* sink,
                                   const series::Archive::Question& question) const {
  const std::string subject = "the sink " + sink->config().name + " ";
  const Deadline deadline(kArchiveTimeout, stopping_);
  const Correcting::Outcomes followed = sink->correcting().outcomes();
  Entries whole = sink->whole_entries();
  const auto output = sink->state().up ? sink->connect(deadline.token())
                                       : Error{Errc::not_connected, "it is not connected"};
  auto lines = output.ok() ? (*output)->series(question) : output.error();
  if (!lines.ok()) {
    const bool late = deadline.token().stop_requested();
    return {.failure =
                subject + "did not answer" + (late ? " in time" : ": " + lines.error().context)};
  }
  if (lines->size() >= series::Archive::kLinesMax) return {.lines = *std::move(lines), .cut = true};
  // Read the corrections anew, because the sink may not have noticed the latest one yet.
  const auto corrections = series::CorrectionWatch(log_path_).get();
  const auto replaced = series::Replacements::beside(log_path_);
  if (!corrections.ok() || !replaced.ok()) return {.failure = "the corrections cannot be read"};
  const std::string doubt =
      Correcting::screen(followed, **corrections, *replaced, question, *lines);
  return {*std::move(lines), std::move(whole), doubt.empty() ? "" : subject + doubt};
}

}  // namespace

Feature sinks_feature(config::Table& root) {
  const auto sinks = std::make_shared<Sinks>(read_sinks(root));
  return {std::bind_front(&Sinks::prepare, sinks), std::bind_front(&Sinks::start, sinks)};
}

}  // namespace dunlin::gateway
