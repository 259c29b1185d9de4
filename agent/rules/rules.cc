#include "agent/rules/rules.h"

#include <cmath>

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/dated_ahead.h"
#include "common/fleet/alert_report.h"
#include "common/fleet/problems.h"
#include "common/rules/catch_up.h"
#include "common/series/datum.h"

namespace dunlin::agent {

namespace {

using RuleChange = rules::Engine::Change;

constexpr Duration kAlertStateSpacing = std::chrono::seconds(1);
constexpr Duration kRulesRetry = std::chrono::seconds(10);
// Values are saved seldom, to spare the disk. After a crash, the log has the newer ones.
constexpr Duration kSaveValuesEvery = std::chrono::minutes(15);
// A smaller change of the system clock against the monotonic one comes from reading them in turn.
constexpr Duration kClockStepMin = std::chrono::milliseconds(50);
constexpr std::size_t kSeriesBytesMax = 2 << 20, kQueuedSamplesMax = 1000;  // for each rule
// The device reports at most this many series at a time. The others follow a second later.
constexpr std::size_t kSeriesReportsMax = 200;
// A scan of stored values takes at most this long, and reads at most this many series.
constexpr std::chrono::milliseconds kStoredValuesTimeMax{2000};
constexpr std::size_t kStoredSeriesMax = 3000;

std::int64_t uptime_us(Instant mono) {
  return mono.time_since_epoch().count();
}

SqlValue field_value(const Rows& rows, const Cell& cell, const Field& field) {
  if (cell.kind == Cell::Kind::text) return std::string(rows.text(cell));
  if (cell.kind == Cell::Kind::boolean) return cell.boolean ? 1.0 : 0.0;
  if (cell.kind == Cell::Kind::real) return cell.real;
  const int decimals = cell.decimals + (field.type == FieldType::decimal ? field.decimals : 0);
  return static_cast<double>(cell.integer) / std::pow(10, decimals);
}

// Passes a batch to an engine. `time_of` converts the time of a row to the engine's clock.
void observe_rows(rules::Engine& engine, const StreamSchema& schema, const Rows& rows,
                  const std::function<UtcMicros(UtcMicros)>& time_of, UtcMicros now) {
  const rules::Condition& condition = engine.condition();
  std::vector<std::size_t> named;
  for (std::size_t i = 0; i < rows.fields(); ++i) {
    const Field& field = schema.fields[i];
    if (field.type != FieldType::tag &&
        (condition.subject_of(schema.name, field.name) ||
         !condition.misuse_of(schema.name, field.name, false).empty()))
      named.push_back(i);
  }
  std::vector<std::pair<std::string, SqlValue>> fields;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    fields.clear();
    std::vector<std::string> words, amounts;
    for (const std::size_t i : named) {
      if (const Cell& cell = rows.cell(row, i); cell.kind != Cell::Kind::missing)
        fields.emplace_back(schema.fields[i].name, field_value(rows, cell, schema.fields[i]));
      if (const Cell& cell = rows.cell(row, i); cell.kind == Cell::Kind::text &&
                                                schema.fields[i].type <= FieldType::decimal &&
                                                !series::number_in_text(rows.text(cell)))
        words.push_back(schema.fields[i].name);
      if (const Cell::Kind kind = rows.cell(row, i).kind;
          condition.is_detector && !schema.fields[i].unit.empty() && kind != Cell::Kind::boolean &&
          kind != Cell::Kind::text)
        amounts.push_back(schema.fields[i].name);
    }
    const UtcMicros time = time_of(std::clamp(rows.time(row), -kLatestUtc, kLatestUtc));
    engine.observe(
        {schema.name, tags_of(schema.fields, rows, row), fields, time, now, words, amounts}, now);
  }
}

bool has_tested(const rules::Engine& engine) {
  return std::ranges::any_of(engine.series(),
                             [](const auto& each) { return each.second.tested_at.has_value(); });
}

std::optional<Problem> cardinality_problem(const std::string& rule, const std::string& cause) {
  if (cause.empty()) return std::nullopt;
  return make_problem("too_many_series",
                      "The rule " + rule + " has a problem: " + foreign_text(cause, 300));
}

}  // namespace

Rules::Rules(Device& device, std::function<Moment()> clock)
    : device_(device),
      clock_(std::move(clock)),
      started_at_(clock_().mono),
      outputs_(device.config().outputs),
      saved_at_(started_at_),
      offset_(kUtcDay - uptime_us(started_at_)) {
  device_.sampler().on_readings(std::bind_front(&Rules::take, this));
}

Rules::~Rules() {
  const std::lock_guard lock(mutex_);
  if (!running_.empty()) (void)save(encode());  // save() logs its error
}

std::pair<UtcMicros, Moment> Rules::read_clock() {
  const auto has_stepped = [this](const Moment& system) {
    const Duration step(system.utc - uptime_us(system.mono) - offset_);
    return system.plausible() && (!knows_time_ || std::chrono::abs(step) > kClockStepMin);
  };
  Moment system = clock_();
  if (has_stepped(system)) system = clock_();  // the thread may have paused between the two clocks
  if (has_stepped(system)) set_clock(system.utc, system.mono);
  return {system.plausible() ? system.utc : uptime_us(system.mono) + offset_, system};
}

void Rules::set_clock(UtcMicros utc, Instant mono) {
  const UtcMicros was = uptime_us(mono) + offset_;
  for (Running& running : running_)
    running.engine.shift(
        {.since = clock_since_, .from = was, .to = utc, .was_unset = !knows_time_});
  clock_since_ = knows_time_ ? clock_since_ + (utc - was) : utc;
  offset_ += utc - was;
  knows_time_ = true;
  device_.wake();
}

std::int64_t Rules::new_id() {
  return last_id_ = std::max(clock_().utc, last_id_ + 1);
}

Rules::Running Rules::start(const fleet::Rule& rule) {
  const Result<rules::Condition> parsed = rules::Condition::parse(rule.condition);
  // The engine starts with a new episode id. If the device has forgotten an episode, the higher id
  // tells the gateways that the episode is over.
  Running running{rule,
                  {parsed.ok() ? *parsed : rules::Condition(),
                   uptime_us(clock_().mono) + offset_,
                   {kSeriesBytesMax, kQueuedSamplesMax, [this] { return new_id(); }}}};
  if (!parsed.ok()) running.error = parsed.error().context;
  // The gateways raise the alerts for missing readings. So the device evaluates a `missing` rule
  // only if the rule switches one of its outputs.
  running.evaluated = parsed.ok() && (!parsed->is_missing() || outputs_.has(rule.output));
  return running;
}

rules::SavedStates Rules::encode() {
  const UtcMicros now = read_clock().first;
  rules::SavedStates states;
  CborWriter clock(states[""]);
  for (const std::int64_t number : {now, knows_time_ ? now : clock_since_, last_id_})
    clock.integer(number);
  for (const Running& running : running_) {
    CborWriter writer(states["rule " + running.rule.name]);
    for (const std::string* text :
         {&running.rule.name, &running.rule.condition, &running.rule.output})
      writer.bytes(as_bytes(*text));
    running.engine.save(writer, knows_time_ ? rules::Engine::kNever : clock_since_);
  }
  return states;
}

Result<void> Rules::restore() {
  DUNLIN_ASSIGN(rules::SavedStates states,
                rules::read_state_file(device_.config().node.database.data_dir));
  if (states.empty()) return {};
  CborReader clock(states[""]);
  for (std::int64_t* const number : {&last_run_until_, &clock_since_, &last_id_}) {
    DUNLIN_ASSIGN(const std::int64_t saved, clock.integer());
    *number = std::clamp<std::int64_t>(saved, 0, kLatestUtc);
  }
  offset_ = last_run_until_ - uptime_us(clock_().mono);
  states.erase("");
  for (const auto& [key, state] : states) {
    CborReader reader(state);
    fleet::Rule rule;
    for (std::string* const text : {&rule.name, &rule.condition, &rule.output}) {
      DUNLIN_ASSIGN(const ByteView saved, reader.bytes());
      *text = as_text(saved);
    }
    Running running = start(rule);
    if (running.evaluated) DUNLIN_TRY(running.engine.restore(reader));
    running_.push_back(std::move(running));
  }
  return {};
}

void Rules::desire(const fleet::DesiredMessage& desired) {
  const std::lock_guard lock(mutex_);
  const Result<void> restored = std::exchange(desired_, true) ? Result<void>() : restore();
  if (!restored.ok())
    telemetry::error("stored_alert_states_ignored", {{"error", restored.error().message()}});
  const UtcMicros now = read_clock().first;
  last_id_ = std::max(last_id_, desired.revision);
  std::vector<Running> before = std::exchange(running_, {});
  for (const Running& each : before) removed_.push_back(each.rule.name);
  for (const fleet::Rule& rule : desired.state.rules) {
    Running running = start(rule);
    const auto same = std::ranges::find_if(before, [&](const Running& each) {
      return each.rule.name == rule.name && each.rule.condition == rule.condition &&
             each.evaluated == running.evaluated;
    });
    if (same == before.end() || same->rule != rule) unsaved_ = RuleChange::alerts;
    if (same != before.end()) {
      running = std::move(*same);
      running.rule = rule;
      before.erase(same);
    } else if (!restored.ok() && running.evaluated) {
      running.engine.warn(rules::kStateFileLost, now);
    }
    running_.push_back(std::move(running));
    std::erase(removed_, rule.name);
  }
  if (!before.empty()) unsaved_ = RuleChange::alerts;
}

void Rules::take(const StreamSchema& schema, const Rows& rows, bool provisional) {
  const std::lock_guard lock(mutex_);
  if (running_.empty() || !rows.complete() || rows.fields() != schema.fields.size()) return;
  const std::pair<UtcMicros, Moment> clocks = read_clock();
  const UtcMicros now = clocks.first;
  TimeSpan times;
  for (const UtcMicros time : rows.times()) times.extend({time, time});
  // A sensor with a good clock must not look like a forecast while our own clock is behind.
  const bool is_present = clocks.second.probably_behind && !may_be_forecast(times);
  const auto time_of = [&](UtcMicros time) {
    // The clock may have been corrected since the input read it.
    if (provisional) time += clocks.second.anchor_offset.count();
    if (clocks.second.plausible()) return is_present ? std::min(time, now) : time;
    return std::min(time + (now - clocks.second.utc), now);
  };
  for (Running& running : running_) {
    rules::Engine& engine = running.engine;
    if (!running.evaluated || !engine.condition().concerns(schema.name)) continue;
    const auto before = std::tuple(engine.problem(), engine.next_due(), has_tested(engine));
    observe_rows(engine, schema, rows, time_of, now);
    // Stored readings are older, so they come first. Reading them needs the time.
    if (running.caught_up || !knows_time_) engine.evaluate(now, {});
    const RuleChange change = engine.take_change();
    unsaved_ = std::max(unsaved_, change);
    if (change == RuleChange::alerts ||
        before != std::tuple(engine.problem(), engine.next_due(), has_tested(engine)))
      device_.wake();
  }
}

void Rules::catch_up() {
  for (Running& running : running_) {
    std::unique_lock lock(mutex_);
    if (!running.evaluated || running.caught_up || !knows_time_) continue;
    const UtcMicros now = read_clock().first;
    lock.unlock();
    LogDatabase& database = device_.database();
    // The rule has not seen the readings that wait in the buffer. Without them, it still works.
    (void)database.flush(kStoredValuesTimeMax);
    Result<query::Reader> reader = query::Reader::open(database.path());
    const rules::CatchUp request{.devices = {{database.node_id(), {&running.engine}}},
                                 .now = now,
                                 .clock_was = last_run_until_,
                                 .time_max = kStoredValuesTimeMax,
                                 .series_max = kStoredSeriesMax,
                                 .mutex = &mutex_};
    const Result<void> read = reader.ok() ? rules::catch_up(*reader, request) : reader.error();
    if (!read.ok())
      telemetry::warn("rule_series_not_read",
                      {{"rule", running.rule.name}, {"error", read.error().message()}});
    lock.lock();
    if (!reader.ok()) running.engine.warn(reader.error().context, now);
    running.caught_up = true;
  }
}

Duration Rules::evaluate() {
  Duration pause = running_.empty() ? kIdle : kSaveValuesEvery;
  std::set<std::string> on;
  std::unique_lock lock(mutex_);
  for (Running& running : running_) {
    if (!running.evaluated) continue;
    const auto [now, system] = read_clock();
    rules::Engine& engine = running.engine;
    engine.evaluate(now, {});
    engine.sweep(now);
    const Duration listened = system.mono - started_at_;
    const Duration outage = std::max(Duration(now - last_run_until_) - listened, Duration());
    const Duration unheard = engine.grace_after(outage + rules::kReconnectTime) - listened;
    if (unheard <= Duration()) engine.advance(now);
    const Duration due = unheard > Duration() ? unheard : Duration(engine.next_due() - now);
    pause = std::min(pause, std::max<Duration>(due, std::chrono::milliseconds(1)));
    if (!knows_time_) pause = std::min(pause, kRulesRetry);
    if (std::ranges::any_of(engine.series(), [](const auto& each) { return each.second.firing(); }))
      on.insert(running.rule.output);
    unsaved_ = std::max(unsaved_, engine.take_change());
  }
  lock.unlock();
  return outputs_.set(on) ? pause : std::min(pause, kRulesRetry);
}

Duration Rules::work() {
  if (!running_.empty()) {
    const std::lock_guard lock(mutex_);
    read_clock();
  }
  catch_up();
  const Duration pause = evaluate();
  if (running_.empty() && removed_.empty()) return pause;
  if (const Instant now = clock_().mono; now < report_at_) return std::min(pause, report_at_ - now);
  return save_and_report() ? pause : std::min(pause, kAlertStateSpacing);
}

void Rules::repeat_reports() {
  const std::lock_guard lock(mutex_);
  for (Running& running : running_) {
    running.reported.reset();
    for (auto& [key, series] : running.engine.series()) {
      if (series.alert.episode.count > 0) series.unreported = true;
    }
  }
}

rules::AlertState Rules::state_of(const Running& running, const rules::Series& series) const {
  rules::AlertState state = series.alert;
  state.condition = running.rule.condition;
  if (!knows_time_) state.episode = state.episode.known_until(clock_since_);
  return state;
}

bool Rules::save_and_report() {
  std::vector<fleet::Report> reports;
  std::map<std::string, std::optional<Problem>> shown;  // by source
  for (const std::string& name : std::exchange(removed_, {})) {
    reports.push_back(fleet::report_of(name, {rules::State::removed}));
    shown["rule " + name] = shown["series of rule " + name] = std::nullopt;
  }
  // While the log takes no reports, the states of series wait here, where none gets lost.
  std::size_t room = device_.store_reports() ? kSeriesReportsMax : 0;
  bool complete = true;
  const Instant now = clock_().mono;
  std::unique_lock lock(mutex_);
  const bool saves = unsaved_ == RuleChange::alerts ||
                     (save_failed_ && now >= saved_at_ + kRulesRetry) ||
                     (unsaved_ == RuleChange::values && now >= saved_at_ + kSaveValuesEvery);
  rules::SavedStates states = saves ? encode() : rules::SavedStates();
  if (saves) unsaved_ = RuleChange::none;
  for (Running& running : running_) {
    const std::string& name = running.rule.name;
    rules::Engine& engine = running.engine;
    rules::AlertState whole = state_of(running, engine.series().at(""));
    if (whole.state == rules::State::waiting && has_tested(engine)) whole.state = rules::State::ok;
    if (!running.error.empty()) whole.state = rules::State::broken;
    whole.problem = running.error;
    if (whole.problem.empty() && !running.rule.output.empty())
      whole.problem = outputs_.problem(running.rule.output);
    if (whole.problem.empty()) whole.problem = engine.problem();
    const fleet::Report report = fleet::report_of(name, whole);
    if (std::exchange(running.reported, report) != report) reports.push_back(report);
    rules::SeriesStates firing{{"", whole}};
    for (auto& [key, series] : engine.series()) {
      // The report above covers the key "", and gateways raise the alerts about silent series.
      if (key.empty() || engine.condition().is_missing()) series.unreported = false;
      if (series.unreported && room > 0) {
        reports.push_back(fleet::report_of(name, key, state_of(running, series)));
        series.unreported = false;
        --room;
      }
      complete = complete && !series.unreported;
      if (series.firing()) firing.emplace(key, state_of(running, series));
    }
    shown["rule " + name] = fleet::firing_problem(name, firing);
    shown["series of rule " + name] = cardinality_problem(name, engine.cardinality_problem());
  }
  lock.unlock();
  // Save the alert states first, so that a restart never reuses the id of a reported episode.
  if (saves) shown["rule states"] = rules::saving_problem(save(std::move(states)));
  for (auto& [source, problem] : shown) device_.show(source, std::move(problem));
  if (!reports.empty() || saves) report_at_ = clock_().mono + kAlertStateSpacing;
  if (!reports.empty()) device_.report_all(std::move(reports));
  return complete && !save_failed_;
}

Result<void> Rules::save(rules::SavedStates states) {
  const Result<std::size_t> written =
      rules::write_state_file(device_.config().node.database.data_dir, std::move(states));
  saved_at_ = clock_().mono;
  if (!std::exchange(save_failed_, !written.ok()) && save_failed_)
    telemetry::warn("alert_states_not_stored", {{"error", written.error().message()}});
  return written.ok() ? Result<void>() : written.error();
}

}  // namespace dunlin::agent
