#include "agent/manage/rules.h"

#include <cmath>

#include "common/base/files.h"
#include "common/base/wall_clock.h"
#include "common/manage/problems.h"
#include "common/security/private_file.h"
#include "common/telemetry/log.h"

namespace dunlin::agent {

namespace {

constexpr char kAlertStatesFile[] = "alert_states";
constexpr Duration kAlertStateSpacing = std::chrono::seconds(1);
constexpr Duration kRulesRetry = std::chrono::seconds(10);
// Rules ignore readings older than this. An imported file, for example, must not sound a siren.
constexpr Duration kReadingAgeMax = std::chrono::hours(1);
// Converting a timestamp to monotonic time reads two clocks, so the result may be off by this much.
constexpr Duration kConversionJitter = std::chrono::milliseconds(50);

std::int64_t uptime_us() {
  return steady_now().time_since_epoch().count();
}

std::optional<manage::FieldValue> field_value(const Rows& rows, const Cell& cell,
                                              const Field& field) {
  if (cell.kind == Cell::Kind::missing) return std::nullopt;
  if (cell.kind == Cell::Kind::text) return std::string(rows.text(cell));
  if (cell.kind == Cell::Kind::boolean) return cell.boolean ? 1.0 : 0.0;
  if (cell.kind == Cell::Kind::real) return cell.real;
  const int decimals = cell.decimals + (field.type == FieldType::decimal ? field.decimals : 0);
  return static_cast<double>(cell.integer) / std::pow(10, decimals);
}

}  // namespace

Rules::Rules(Device& device) : device_(device), outputs_(device.config().outputs) {
  device_.sampler().on_readings(std::bind_front(&Rules::take, this));
}

// A sensor that reports only changes sends no further reading that could start the duration again.
// The file gets these durations only now, because a noisy sensor would otherwise wear out the disk.
Rules::~Rules() {
  const std::lock_guard lock(mutex_);
  Bytes bytes = stored_;
  CborWriter w(bytes);
  for (const Running& each : running_) {
    if (!each.watch || !each.watch->due() || each.condition.is_missing()) continue;
    w.array(3);
    w.bytes(as_bytes(each.rule.name));
    w.integer(uptime_us() - each.lag.count() - *each.watch->since());
    w.bytes(as_bytes(manage::value_text(each.value)));
  }
  if (!stored_.empty() && bytes != stored_) store(std::move(bytes));
}

std::int64_t Rules::new_id() const {
  return std::max(revision_, utc_now());
}

Rules::Running Rules::start(const manage::Rule& rule, const Stored* before) const {
  Running running{rule};
  running.alert_state.condition = rule.condition;
  // Start with a new episode id. If the device has forgotten an episode, the higher id tells the
  // gateways that the episode is over.
  running.alert_state.episode.id = new_id();
  const Result<manage::Condition> condition = manage::Condition::parse(rule.condition);
  if (!condition.ok()) {
    running.alert_state.state = "broken";
    running.trouble = condition.error().context;
    return running;
  }
  running.condition = *condition;
  // The gateways raise the alerts for missing readings. So the device evaluates a `missing` rule
  // only if the rule switches one of its outputs.
  if (condition->is_missing() && !outputs_.has(rule.output)) return running;
  const bool goes_on = before != nullptr && before->alert_state.condition == rule.condition &&
                       before->alert_state.state != "broken";
  if (goes_on) running.alert_state = before->alert_state;
  const std::int64_t now = uptime_us();
  running.watch.emplace(*condition, now, running.alert_state.state == "firing");
  if (goes_on && before->pending && running.alert_state.state != "firing") {
    running.alert_state.state = "ok";
    running.value = before->value;
    if (running.watch->take(now - before->pending->count(), true, now)) note_change(running, now);
  }
  return running;
}

void Rules::desire(const manage::DesiredMessage& desired) {
  std::map<std::string, Stored> before;
  if (!std::exchange(desired_, true)) {
    Result<std::map<std::string, Stored>> stored = read();
    if (stored.ok()) {
      before = *std::move(stored);
    } else if (stored.error().code != Errc::not_found) {
      log::error("stored_alert_states_ignored", {{"error", stored.error().message()}});
    }
  }
  const std::lock_guard lock(mutex_);
  revision_ = std::max(revision_, desired.revision);
  for (const Running& each : running_) before[each.rule.name] = {each.alert_state};
  std::vector<Running> next;
  for (const manage::Rule& rule : desired.state.rules) {
    const auto same = std::ranges::find(running_, rule, &Running::rule);
    const auto known = before.extract(rule.name);
    next.push_back(same != running_.end() ? *same : start(rule, known ? &known.mapped() : nullptr));
    std::erase(removed_, rule.name);
  }
  for (const auto& [name, alert_state] : before) removed_.push_back(name);
  running_ = std::move(next);
}

void Rules::take(const StreamSchema& schema, const Rows& rows, bool since_boot) {
  const std::lock_guard lock(mutex_);
  if (running_.empty() || !rows.complete() || rows.fields() != schema.fields.size()) return;
  const std::int64_t now = uptime_us(), clock = since_boot ? now : utc_now();
  for (Running& running : running_) {
    if (!running.watch || !running.condition.concerns(schema.name)) continue;
    const auto seen_by_main_thread = [&] {
      return std::tuple(running.alert_state.state, running.alert_state.episode.id, running.trouble,
                        running.watch->due().has_value());
    };
    const auto before = seen_by_main_thread();
    for (std::size_t i = 0; i < rows.fields(); ++i) {
      if (!running.condition.concerns(schema.name, schema.fields[i].name)) continue;
      for (std::size_t row = 0; row < rows.size(); ++row) {
        const auto value = field_value(rows, rows.cell(row, i), schema.fields[i]);
        const Duration age(clock - std::clamp(rows.time(row), -kLatestUtc, clock));
        if (value) take_value(running, *value, age, now);
      }
    }
    if (seen_by_main_thread() != before) device_.wake();
  }
}

void Rules::take_value(Running& running, const manage::FieldValue& value, Duration age,
                       std::int64_t now) const {
  const std::optional<bool> met = running.condition.is_met_by(value);
  if (age > kReadingAgeMax || !met) {
    running.trouble = met ? "the last reading was more than an hour old; check the clocks"
                          : "the last reading cannot be compared with the value of the condition";
    return;
  }
  running.trouble.clear();
  std::int64_t time = running.condition.is_missing() ? now : now - age.count();
  const std::int64_t newest = running.watch->newest().value_or(time);
  if (time < newest && newest - time <= kConversionJitter.count()) time = newest;
  running.value = value;
  if (running.watch->take(time, *met, now)) note_change(running, time);
  if (running.watch->newest() == time) running.lag = Duration(now - time);
  if (running.alert_state.state == "waiting") running.alert_state.state = "ok";
}

void Rules::note_change(Running& running, std::int64_t time) const {
  manage::Episode& episode = running.alert_state.episode;
  running.alert_state.value =
      running.condition.is_missing() ? "" : manage::value_text(running.value);
  if (running.watch->firing()) {
    running.alert_state.state = "firing";
    episode = {std::max(episode.id + 1, new_id()), episode.count + 1};
    running.began = running.watch->since();
    running.ended.reset();
  } else {
    running.alert_state.state = "ok";
    running.ended = time;
  }
}

Duration Rules::evaluate(std::optional<UtcMicros> utc) {
  const std::int64_t now = uptime_us();
  Duration pause = kIdle;
  std::set<std::string> on;
  std::unique_lock lock(mutex_);
  for (Running& running : running_) {
    // Skip rules that still wait for their first reading. A stream that this device has never had
    // must not count as missing.
    if (!running.watch || running.alert_state.state == "waiting") continue;
    const std::int64_t late = now - running.lag.count();
    if (running.watch->pass(late)) note_change(running, late);
    if (running.watch->firing()) on.insert(running.rule.output);
    if (const auto due = running.watch->due()) pause = std::min(pause, Duration(*due - late));
    const auto convert = [&](std::optional<std::int64_t>& time, UtcMicros& out) {
      if (time && utc) out = *utc - (now - *std::exchange(time, std::nullopt));
      if (time) pause = std::min(pause, kRulesRetry);
    };
    convert(running.began, running.alert_state.episode.began);
    convert(running.ended, running.alert_state.episode.ended);
  }
  lock.unlock();
  return outputs_.set(on) ? pause : std::min(pause, kRulesRetry);
}

Duration Rules::work() {
  // running_.empty() needs no lock, because only this thread adds or removes rules.
  const Duration pause = evaluate(running_.empty() ? std::nullopt : device_.utc());
  if (running_.empty() && removed_.empty()) return pause;
  if (const Instant now = steady_now(); now < report_at_) return std::min(pause, report_at_ - now);
  store_and_report();
  return pause;
}

void Rules::repeat_reports() {
  const std::lock_guard lock(mutex_);
  for (Running& running : running_) running.reported.reset();
}

void Rules::store_and_report() {
  std::vector<manage::Report> reports;
  std::vector<std::pair<std::string, std::optional<Problem>>> shown;  // by rule
  for (const std::string& name : std::exchange(removed_, {})) {
    reports.push_back(manage::report_of(name, {"removed"}));
    shown.emplace_back(name, std::nullopt);
  }
  Bytes bytes;
  CborWriter w(bytes);
  std::unique_lock lock(mutex_);
  w.array(running_.size());
  for (Running& running : running_) {
    manage::AlertState alert_state = running.alert_state;
    manage::Report report = manage::report_of(running.rule.name, alert_state);
    w.array(4);
    w.bytes(as_bytes(report.subject));
    w.text(report.state);
    w.integer(report.number);
    w.bytes(as_bytes(report.data));
    alert_state.problem = running.rule.output.empty() ? "" : outputs_.problem(running.rule.output);
    if (alert_state.problem.empty() || alert_state.state == "broken")
      alert_state.problem = running.trouble;
    report.detail = alert_state.problem;
    shown.emplace_back(running.rule.name, manage::firing_problem(running.rule.name, alert_state));
    if (std::exchange(running.reported, alert_state) != alert_state)
      reports.push_back(std::move(report));
  }
  lock.unlock();
  for (auto& [name, problem] : shown) device_.show("rule " + name, std::move(problem));
  // Store the alert states first, so that a restart never reuses the id of a reported episode.
  if (bytes != stored_) store(std::move(bytes));
  if (!reports.empty()) report_at_ = steady_now() + kAlertStateSpacing;
  for (manage::Report& report : reports) device_.report(std::move(report));
}

void Rules::store(Bytes bytes) {
  const Result<void> written =
      security::write_private_file(device_.file(kAlertStatesFile), as_text(bytes));
  if (written.ok()) stored_ = std::move(bytes);
  if (!written.ok()) log::warn("alert_states_not_stored", {{"error", written.error().message()}});
}

Result<std::map<std::string, Rules::Stored>> Rules::read() const {
  DUNLIN_ASSIGN(const std::string bytes, read_small_file(device_.file(kAlertStatesFile)));
  CborReader r(as_bytes(bytes));
  std::map<std::string, Stored> alert_states;
  DUNLIN_ASSIGN(std::uint64_t left, r.array());
  for (; left > 0; --left) {
    manage::Report report;
    DUNLIN_TRY(r.array_of(4));
    DUNLIN_ASSIGN(const ByteView name, r.bytes());
    DUNLIN_ASSIGN(report.state, r.text());
    DUNLIN_ASSIGN(report.number, r.integer());
    DUNLIN_ASSIGN(const ByteView data, r.bytes());
    report.data = as_text(data);
    alert_states[std::string(as_text(name))] = {manage::alert_state_from(report)};
  }
  while (!r.at_end()) {
    DUNLIN_TRY(r.array_of(3));
    DUNLIN_ASSIGN(const ByteView name, r.bytes());
    DUNLIN_ASSIGN(const std::int64_t pending, r.integer());
    DUNLIN_ASSIGN(const ByteView value, r.bytes());
    Stored& stored = alert_states[std::string(as_text(name))];
    stored.pending = Duration(std::clamp<std::int64_t>(pending, 0, kLatestUtc));
    stored.value = as_text(value);
  }
  return alert_states;
}

}  // namespace dunlin::agent
