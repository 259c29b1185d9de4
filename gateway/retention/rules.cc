#include "gateway/retention/rules.h"

#include "common/api/status/replaced_nodes.h"
#include "common/base/data_files.h"
#include "common/base/problems/problem_table.h"
#include "common/base/time/wall_clock.h"
#include "common/core/codec/log_state_codec.h"
#include "common/storage/logs/log_file.h"

namespace dunlin::gateway::retention {

namespace {

// Fails if tables.db lacks changes of a log whose author may be an operator (role 2).
Result<void> check_applied(storage::Connection& tables, const series::FollowedLog& log) {
  DUNLIN_ASSIGN(storage::Statement select, tables.cached(R"sql(
SELECT role, taken FROM dunlin_logs WHERE node = ?1 AND
  iif(role = 2, epoch = ?2 AND track = ?3 AND rollbacks = ?4, bytes > 0 OR taken <> x'80'))sql"));
  select.with(log.log, log.rollbacks.times);
  IntervalSet settled = log.held.complement({1, kSeqMax});
  DUNLIN_FOR_EACH_ROW(select) {
    if (select.integer(0) != 2) return {};
    CborReader reader(select.blob(1));
    DUNLIN_ASSIGN(const IntervalSet taken, decode_intervals(reader));
    settled.insert(taken);
  }
  if (settled.prefix() == kSeqMax) return {};
  return {Errc::backpressure, "tables.db has not applied all changes"};
}

// Fails if changes of a gateway or an operator have not arrived. They may be rules or renames.
Result<void> check_arrived(storage::Connection& tables, const replication::NodeStatus& node) {
  const auto lacks = [](const replication::LogStatus& log) {
    return holds_tables(log.log.track) && !log.missing.empty();
  };
  if (node.revoked || std::ranges::none_of(node.logs, lacks)) return {};
  DUNLIN_ASSIGN(storage::Statement select,
                tables.cached("SELECT 1 FROM dunlin_logs WHERE node = ?1 AND role = 2"));
  DUNLIN_ASSIGN(const bool is_operator, select.with(node.node.bytes).step());
  if (!is_operator && node.role != Role::gateway) return {};
  return {Errc::backpressure, "changes from " + foreign_text(node.name) + " have not all arrived"};
}

}  // namespace

std::vector<RetentionRule> local_rules(const LogDatabaseOptions& options) {
  using Source = RetentionRule::Source;
  std::vector<RetentionRule> rules;
  bool expires = false;
  for (const TrackOptions& track : options.tracks) {
    const Keep keep{.raw = track.age_max, .strict = track.age_max > Duration()};
    for (const auto& [pattern, name] : options.stream_tracks) {
      if (name == track.name)
        rules.push_back({.streams = pattern, .keep = keep, .source = Source::stream});
    }
    if (track.age_max == Duration()) continue;
    expires = true;
    rules.push_back({.keep = keep,
                     .source = Source::track,
                     .track = replication::track_of(track.name),
                     .track_name = track.name});
  }
  if (!expires) rules.clear();
  return rules;
}

std::string CatchUp::awaited(const node::NodeReport& report) {
  // Gateways announce themselves within the first time, and compare their logs within the second.
  constexpr Duration kHello = std::chrono::seconds(3), kDigest = std::chrono::seconds(10);
  // The other gateways may be gone for good.
  constexpr Duration kWaitMax = std::chrono::hours(7 * 24);
  const Instant now = report.now.mono;
  bool knows = false, hears = false;
  for (const replication::NodeStatus& node : report.nodes) {
    if (node.role != Role::gateway || node.node == report.self || node.revoked) continue;
    knows = true;
    hears = hears || node.state == replication::PeerState::up;
  }
  if (!in_touch_) in_touch_ = now;
  if (report.broker.missing() || knows != hears) in_touch_.reset();
  done_ = !report.broker.configured ||
          (in_touch_ && (done_ || now >= *in_touch_ + (knows ? kDigest : kHello)));
  if (!waits_since_) waits_since_ = now;
  if (done_) waits_since_.reset();
  gave_up_ = !done_ && now >= *waits_since_ + kWaitMax;
  if (done_ || gave_up_) return "";
  if (in_touch_) return "it is catching up";
  return std::string("it cannot reach ") +
         (report.broker.missing() ? "the broker" : "another gateway") +
         ", and it waits up to 7 days for that";
}

std::vector<Problem> CatchUp::problems(const std::string& doubt, Duration lasted) const {
  constexpr Duration kUsualDoubt = std::chrono::minutes(5);
  if (!doubt.empty() && lasted >= kUsualDoubt) {
    return {make_problem(
        "gateway_missing",
        "No readings expire, because this gateway may not know the latest policies: " + doubt +
            ".")};
  }
  if (!gave_up_) return {};
  return {make_problem(
      "gateway_missing",
      "Readings expire by policies that may be outdated, because this gateway has been cut off "
      "from its fleet for over 7 days.")};
}

Rules::Rules(Context& context)
    : context_(context),
      local_(local_rules(context.config().database)),
      watch_(context.log_path()),
      sure_at_(steady_now()) {
  tick();
}

Result<RetentionRules> Rules::get() {
  DUNLIN_ASSIGN(const auto of_fleet, watch_.get());
  RetentionRules all = *of_fleet;
  all.rules.insert(all.rules.end(), local_.begin(), local_.end());
  return all;
}

Result<void> Rules::check_current() {
  if (!awaited_.empty()) return {Errc::backpressure, awaited_};
  const node::NodeReport report = context_.node().gaps_report();
  next_check_ = steady_now() + node::routine_pause(report.nodes.size());
  awaited_ = catch_up_.awaited(api::in_service(report, context_.log_path()));
  if (!awaited_.empty()) return {Errc::backpressure, awaited_};
  DUNLIN_ASSIGN(storage::Connection tables,
                storage::open_for_reading(tables_file_in(context_.config().database.data_dir)));
  for (const replication::NodeStatus& node : report.nodes) DUNLIN_TRY(check_arrived(tables, node));
  DUNLIN_ASSIGN(auto follower,
                series::Follower::open(context_.log_path(), series::Follower::Logs::tables));
  DUNLIN_ASSIGN(const std::vector<series::FollowedLog> logs, follower.poll());
  for (const series::FollowedLog& log : logs) {
    if (log.log.track == kManagementTrack) DUNLIN_TRY(check_applied(tables, log));
  }
  return {};
}

bool Rules::are_current(const RetentionRules& rules) {
  const std::lock_guard lock(mutex_);
  if (!doubt_.empty() && steady_now() < next_check_) return false;
  const Result<void> checked = check_current();
  const Result<RetentionRules> present = checked.ok() ? get() : checked.error();
  doubt_ = present.ok() ? "" : present.error().context;
  return present.ok() && *present == rules;
}

void Rules::tick() {
  const std::lock_guard lock(mutex_);
  const Instant now = steady_now();
  const Result<RetentionRules> rules = get();
  const bool keeps_all = rules.ok() && rules->shortest() == Duration();
  if (!(keeps_all && catch_up_.is_done()) && now >= next_report_) {
    const node::NodeReport report = context_.node().gaps_report();
    awaited_ = catch_up_.awaited(api::in_service(report, context_.log_path()));
    next_report_ = now + node::routine_pause(report.nodes.size());
  }
  if (doubt_.empty() && rules.ok()) sure_at_ = now;
  if (keeps_all) doubt_.clear();
  if (!noted_ && rules.ok() && std::ranges::any_of(rules->rules, &RetentionRule::redirects))
    noted_ = watch_.note_redirection().ok();
  const std::string doubt = rules.ok() ? doubt_ : rules.error().context;
  if (keeps_all) return context_.problems().clear("retention");
  context_.problems().set("retention", catch_up_.problems(doubt, now - sure_at_));
}

}  // namespace dunlin::gateway::retention
