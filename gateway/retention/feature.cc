#include "gateway/feature.h"

#include <condition_variable>
#include <nlohmann/json.hpp>

#include "common/base/problems/problem_table.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"
#include "common/node/disk.h"
#include "common/storage/history/gap_names.h"
#include "common/storage/history/history.h"
#include "common/storage/logs/log_file.h"
#include "gateway/retention/endpoints.h"
#include "gateway/retention/quota_keeper.h"
#include "gateway/retention/room.h"
#include "gateway/retention/usage.h"

namespace dunlin::gateway {

namespace retention {
namespace {

// Reports the rules that do not have the effect that their author may expect.
void add_idle_rules(const RetentionRules& rules, const std::set<std::string>& streams,
                    std::vector<Problem>& out) {
  using Source = RetentionRule::Source;
  if (std::ranges::all_of(streams, is_internal_stream)) return;
  std::set<std::string> databases{""}, held;
  for (const RetentionRule& rule : rules.rules) {
    databases.insert(rule.database);
    if (std::ranges::any_of(streams, [&](const auto& name) { return rule.matches(name); }))
      continue;
    const bool local = rule.source != Source::fleet;
    out.push_back(notice_unless(
        local,
        make_problem("bad_configuration",
                     std::string(local ? "The [[stream]] " : "The retention policy for ") +
                         foreign_text(rule.streams) + " matches no stream, so it protects none.",
                     {.advice = "Compare `dunlin retention list` with `dunlin stream list`."})));
  }
  const RetentionRules by_name{rules.rules};
  for (const RetentionRules::Rename& rename : rules.renames) {
    for (const std::string& database : databases) {
      if (streams.contains(rename.to) && rules.keep(rename.to, database, kSamplesTrack) !=
                                             by_name.keep(rename.to, database, kSamplesTrack))
        held.insert(rename.to);
    }
  }
  for (const std::string& stream : held)
    out.push_back(make_problem(
        "retention_renamed",
        "The stream " + foreign_text(stream) +
            " stays longer than its policy says, because a rename would shorten its life."));
}

// Agents and inputs do not know the retention policies, so their points may miss the default one.
Result<void> add_bypassed_policies(storage::Connection& db, const RetentionRules& rules,
                                   std::vector<Problem>& out) {
  constexpr UtcMicros kMinute = 60'000'000;
  std::map<std::string, const RetentionRule*> strays;  // by the tag that such points get
  for (const RetentionRule& rule : rules.rules) {
    const std::string name = rule.database.substr(0, rule.database.find('/'));
    if (!rule.redirects()) continue;
    if (name == rule.database) strays[name + "/" + rule.policy] = &rule;
    if (name != rule.database && rules.tag_of(name) == rule.database) strays[name] = &rule;
  }
  if (strays.empty()) return {};
  const UtcMicros lately = utc_now() - kMinute * 60 * 48;
  const auto look = [&](const storage::SeriesInfo& series) -> Result<void> {
    if (series.key.is_mixed() || series.time_max < lately) return {};
    DUNLIN_ASSIGN(const Tags tags, tags_from_json(series.key.tags));
    const auto found = strays.find(std::string(tag_value(tags, kDatabaseTag)));
    if (found == strays.end() || series.time_max - kMinute < found->second->time) return {};
    out.push_back(
        make_notice("no_effect",
                    "New points of " + foreign_text(series.key.stream) + " go to " +
                        foreign_text(found->first) + ", so queries of the retention policy " +
                        foreign_text(found->second->policy) + " do not see them.",
                    {.advice = "If they should, let devices and inputs write to the database " +
                               foreign_text(found->second->database) + "."}));
    strays.erase(found);
    return {};
  };
  return storage::History(db).for_each<storage::SeriesInfo>(look,
                                                            "SELECT record FROM history_series");
}

// Keeps the status and the metrics up to date. It has its own thread, because it must warn while
// compaction is busy.
class Monitor {
 public:
  Monitor(Context& context, Rules& rules)
      : context_(context),
        rules_(rules),
        quota_(*context.find<QuotaKeeper>()),
        thread_(std::bind_front(&Monitor::run, this)) {}

  void add_status(feature::Status& status) {
    const Room::Use now = use();
    const std::lock_guard lock(mutex_);
    std::ranges::copy(room_.problems(steady_now(), utc_now(), now),
                      std::back_inserter(status.problems));
    const auto known = [](const auto& number) {
      return number ? nlohmann::json(static_cast<std::int64_t>(*number)) : nlohmann::json();
    };
    status.members["storage"] =
        nlohmann::json{{"limit", now.bound_comes_first() ? "max_bytes" : "disk"},
                       {"bytes_per_day", known(room_.bytes_per_day())},
                       {"days_left", known(room_.days_left(now))},
                       {"quota_bytes_per_day", quota_.bytes_per_day(now.room())},
                       {"quota_series", quota_.series()},
                       {"raw_from_us", known(room_.taken().raw_from)},
                       {"rollups_from_us", known(room_.taken().rollups_from)}}
            .dump();
  }

  void add_metrics(telemetry::MetricsPage& page) {
    const std::lock_guard lock(mutex_);
    page.gauge("dunlin_rolled_up_readings", "Readings that rollups have replaced, by reason.")
        .add_all("reason", rolled_up_);
    page.gauge("dunlin_gone_readings", "Readings of which not even rollups remain, by reason.")
        .add_all("reason", gone_);
  }

 private:
  using Counts = std::map<std::string_view, std::uint64_t>;

  Room::Use use() const {
    const node::DiskState disk = context_.node().disk_state();
    const node::DiskOptions& options = context_.disk().options();
    return {disk.database_bytes, options.retain_bytes,
            disk.disk_free - std::min(disk.disk_free, options.free_min)};
  }

  Result<void> read_gaps(storage::Connection& db) {
    Room::Taken taken;
    Counts rolled_up{{"age", 0}, {"size", 0}}, gone = rolled_up;
    const auto add = [&](const storage::Gap& gap) {
      taken.add(gap);
      (gap.rolled_up ? rolled_up : gone)[storage::name_of(gap.reason)] += gap.readings;
      return Result<void>();
    };
    DUNLIN_TRY(
        storage::History(db).for_each<storage::Gap>(add, "SELECT record, id FROM history_gaps"));
    if (taken.raw_from && !taken.rollups_from) {
      DUNLIN_ASSIGN(const std::int64_t bytes,
                    db.query_integer("SELECT total(bytes) FROM history_index WHERE state = 1"));
      taken.rollup_bytes = static_cast<std::uint64_t>(bytes);
    }
    const std::lock_guard lock(mutex_);
    room_.note(steady_now(), taken);
    rolled_up_ = std::move(rolled_up);
    gone_ = std::move(gone);
    return {};
  }

  Result<void> inspect(std::vector<Problem>& problems) {
    if (!db_) {
      DUNLIN_ASSIGN(db_, storage::open_for_reading(context_.log_path()));
    }
    DUNLIN_TRY(read_gaps(*db_));
    const Result<RetentionRules> rules = rules_.get();  // Rules::tick() reports an error
    if (!rules.ok() || rules->rules.empty()) return {};
    DUNLIN_ASSIGN(const std::set<std::string> streams, stream_names(*db_, *rules));
    add_idle_rules(*rules, streams, problems);
    return add_bypassed_policies(*db_, *rules, problems);
  }

  void run(const std::stop_token& stop) {
    constexpr int kRestsPerPass = 100;
    std::condition_variable_any wake;
    for (Instant next{}; !stop.stop_requested();) {
      if (const Room::Use now = use(); now.used > 0) quota_.tick(now.room());
      rules_.tick();
      if (const Instant began = steady_now(); began >= next) {
        std::vector<Problem> problems;
        if (const Result<void> done = inspect(problems); !done.ok()) {
          db_.reset();
          problems.push_back(make_problem(
              "storage_failed", "Dunlin cannot tell what it has deleted: " + done.error().context));
        }
        if (db_) sqlite3_db_release_memory(db_->raw());
        context_.problems().set("retention rules", std::move(problems));
        next = began + kRestsPerPass * (steady_now() - began);
      }
      const std::uint64_t used = use().used;
      std::unique_lock lock(mutex_);
      if (used > 0) room_.measure(steady_now(), used);
      wake.wait_for(lock, stop, std::chrono::seconds(1), [] { return false; });
    }
  }

  Context& context_;
  Rules& rules_;
  QuotaKeeper& quota_;
  std::optional<storage::Connection> db_;
  std::mutex mutex_;
  Room room_;
  Counts rolled_up_, gone_;
  std::jthread thread_;
};

}  // namespace
}  // namespace retention

// Lets users set and see how long readings stay, and the quotas. The feature `history` deletes
// readings.
Feature retention_feature(config::Table& root) {
  using retention::Monitor;
  const auto quota = retention::QuotaConfig::read(root.table("quota"));
  return {.start = [quota](Context& context) -> Result<void> {
    retention::Rules& rules = context.keep(std::make_unique<retention::Rules>(context));
    retention::add_endpoints(context, rules);
    context.keep(std::make_unique<retention::QuotaKeeper>(context, quota));
    Monitor& monitor = context.keep(std::make_unique<Monitor>(context, rules));
    context.on_status(std::bind_front(&Monitor::add_status, &monitor));
    context.on_metrics(std::bind_front(&Monitor::add_metrics, &monitor));
    return {};
  }};
}

}  // namespace dunlin::gateway
