#include "gateway/rules/backlogs.h"

#include <algorithm>
#include <fstream>
#include <sstream>

#include "common/base/data_files.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/security/private_file.h"
#include "common/series/catalog/rows.h"

namespace dunlin::gateway {

namespace {

constexpr char kBacklogsFile[] = "/backlogs";
constexpr std::uint64_t kBacklogsVersion = 1;
constexpr char kLateTag[] = "@late";

// Readings that are older than this when they arrive are a backlog.
constexpr Duration kLateAfter = std::chrono::seconds(30);
constexpr Duration kBacklogAgeMax = std::chrono::days(30);
// A backlog is complete after this pause, which is longer than that between Telegraf's batches. If
// the readings of an episode have a gap, the next batch gets more time to fill it.
constexpr Duration kBatchPause = std::chrono::seconds(12), kGapPause = std::chrono::minutes(2);
constexpr Duration kBacklogWaitMax = std::chrono::minutes(10);
// The evaluator gets this long to report an episode that a search has found, too.
constexpr Duration kEvaluatorFirst = std::chrono::seconds(2);
// A formula dates an episode by its runs, and not by the readings.
constexpr Duration kTimesDiffer = std::chrono::seconds(2), kRunsDiffer = std::chrono::minutes(10);
constexpr std::size_t kSearchedNodesMax = 200, kKeptSeriesMax = 100'000;
constexpr int kSearchFailuresMax = 3;
constexpr Duration kSearchRetry = std::chrono::minutes(1);
constexpr Duration kSearchProblemLasts = std::chrono::hours(1);
constexpr Duration kSaveBacklogsEvery = std::chrono::minutes(5);
constexpr Duration kMarkEvery = std::chrono::seconds(10);

void lower_to(std::map<NodeId, UtcMicros>& times, const NodeId& node, UtcMicros time) {
  UtcMicros& known = times.try_emplace(node, time).first->second;
  known = std::min(known, time);
}

bool fires_live(const ManagedRule& rule, const Backlogs::Key& key) {
  const auto instance = rule.instances.find(key.node);
  if (instance == rule.instances.end()) return false;
  const auto state = instance->second.series.find(key.series);
  return state != instance->second.series.end() && state->second.state == rules::State::firing;
}

}  // namespace

Backlogs::Backlogs(std::string data_dir, Search search)
    : data_dir_(std::move(data_dir)),
      search_(search ? std::move(search) : std::bind_front(search_backlog, data_dir_)) {
  if (const Result<void> restored = restore(); !restored.ok())
    telemetry::error("stored_alert_states_ignored", {{"error", restored.error().message()}});
}

Backlogs::~Backlogs() {
  stop_.request_stop();
  if (running_.valid()) running_.wait();
  if (unsaved_ && in_use_) save(steady_now());
}

void Backlogs::note(const NodeId& node, UtcMicros earliest) {
  const std::lock_guard lock(mutex_);
  lower_to(arrived_, node, earliest == 0 ? kLatestUtc : earliest);
}

bool Backlogs::Backlog::is_due(Instant now) const {
  return from != kLatestUtc && !awaits_reading && now >= not_before &&
         now >= std::min(grown_at + kBatchPause, since + kBacklogWaitMax);
}

void Backlogs::grow(const NodeId& node, UtcMicros from, Instant now) {
  Backlog& backlog = backlogs_[node];
  if (backlog.from == kLatestUtc || backlog.awaits_reading) backlog.since = now;
  if (from < backlog.from && backlog.failures == 0) backlog.not_before = {};
  backlog.from = std::min(backlog.from, from);
  backlog.grown_at = now;
  backlog.awaits_reading = false;
  if (from < backlog.saved_from) unsaved_ = urgent_ = true;
}

Result<void> Backlogs::move_mark(const Moment& now) {
  mark_at_ = now.mono + kMarkEvery;
  DUNLIN_ASSIGN(storage::Connection log,
                storage::Connection::open(log_file_in(data_dir_), SQLITE_OPEN_READONLY));
  DUNLIN_ASSIGN(const std::int64_t newest,
                log.query_integer("SELECT coalesce(max(id), 0) FROM segments"));
  if (!has_marked_ && mark_.time != 0) {
    DUNLIN_ASSIGN(
        storage::Statement late,
        log.prepare("SELECT node, time_min FROM segments s CROSS JOIN logs l ON l.id = s.log"
                    " WHERE s.id > ?1 AND time_min < ?2 AND time_min <= time_max",
                    mark_.segment, mark_.time - kLateAfter.count()));
    DUNLIN_FOR_EACH_ROW(late) {
      DUNLIN_ASSIGN(const NodeId node, series::read_node(late, 0));
      grow(node, late.integer(1), now.mono);
    }
  }
  if (!std::exchange(has_marked_, true)) unsaved_ = urgent_ = true;
  unsaved_ = unsaved_ || newest != mark_.segment;
  mark_ = {newest, now.utc};
  return {};
}

void Backlogs::take_arrivals(const node::NodeReport& report) {
  const Moment& now = report.now;
  const UtcMicros late = now.utc - kLateAfter.count();
  std::unique_lock lock(mutex_);
  const std::map<NodeId, UtcMicros> arrived = std::exchange(arrived_, {});
  lock.unlock();
  for (const auto& [node, earliest] : arrived) {
    if (earliest < late) grow(node, earliest, now.mono);
    if (const auto known = backlogs_.find(node); known != backlogs_.end())
      known->second.awaits_reading = false;
  }
  // A device that had no clock sends its backlog without times, but leaves a gap until then.
  for (const replication::NodeStatus& node : report.nodes) {
    if (node.state == replication::PeerState::down) continue;
    for (const replication::LogStatus& log : node.logs) {
      if (log.behind_since.value_or(now.mono) + kBatchPause < now.mono && log.complete_until != 0 &&
          !is_kept_whole(log.log.track))
        grow(node.node, log.complete_until, now.mono);
    }
  }
}

fleet::AlertKey Backlogs::alert_key(const Key& key, const std::string& channel) {
  Tags tags = rules::tags_of_series(key.series);
  tags.emplace_back(kLateTag, "true");
  std::ranges::sort(tags);
  return {channel, key.rule, key.node.to_string(), rules::series_key(tags)};
}

std::string Backlogs::series_in(const std::string& series) {
  if (!series.contains(kLateTag)) return series;
  Tags tags = rules::tags_of_series(series);
  std::erase_if(tags, [](const auto& tag) { return tag.first == kLateTag; });
  return rules::series_key(tags);
}

void Backlogs::rename(const std::function<std::string(const Key&)>& present) {
  for (auto& [key, found] : std::exchange(found_, {}))
    found_.try_emplace({key.rule, key.node, present(key)}, std::move(found));
  for (auto& [key, open] : std::exchange(open_, {}))
    open_.try_emplace({key.rule, key.node, present(key)}, std::move(open));
}

void Backlogs::hear(const fleet::NotifiedAlerts& notified, UtcMicros now) {
  for (const auto& [key, alert] : notified) {
    Tags tags = key.series.contains(kLateTag) ? rules::tags_of_series(key.series) : Tags();
    const bool is_late =
        std::erase_if(tags, [](const auto& tag) { return tag.first == kLateTag; }) > 0;
    HeardEpisodes& heard =
        is_late ? heard_[{key.channel, key.rule, key.node, rules::series_key(tags)}] : heard_[key];
    is_late ? heard.hear_late(alert, now) : heard.hear(alert, now);
    unsaved_ = heard.take_change() || unsaved_;
  }
  if (heard_.size() <= notified.size()) return;
  std::erase_if(heard_, [&](const auto& each) {
    const fleet::AlertKey& key = each.first;
    if (notified.contains(key)) return false;
    const NodeId node = NodeId::from_string(key.node).value_or(NodeId());
    return !notified.contains(alert_key({key.rule, node, key.series}, key.channel));
  });
}

void Backlogs::update(const Rules& rules, const std::function<bool(const ManagedRule&)>& notifies,
                      const node::NodeReport& report, const fleet::NotifiedAlerts& notified) {
  const Moment& now = report.now;
  if (!now.plausible()) return;
  std::vector<const ManagedRule*> searched;
  for (const auto& [name, rule] : rules) {
    if (rule.condition.ok() && notifies(rule) &&
        can_search_backlog(rule.condition_text(), *rule.condition))
      searched.push_back(&rule);
  }
  in_use_ = in_use_ || !searched.empty();
  if (in_use_ && now.mono >= mark_at_) (void)move_mark(now);  // the rules report a failing log
  take_arrivals(report);
  hear(notified, now.utc);
  if (running_.valid() && running_.wait_for(Duration()) == std::future_status::ready)
    finish(rules, report);
  const auto is_outdated = [&](const Key& key, const Found& found) {
    const auto rule = rules.find(key.rule);
    return rule == rules.end() || !rule->second.condition.ok() ||
           rule->second.condition_text() != found.condition;
  };
  forget_if(is_outdated);
  offer_open([&](const Key& key, const Found& open) {
    return is_outdated(key, open) || fires_live(rules.at(key.rule), key);
  });
  updated_at_ = now.mono;
  std::erase_if(problems_, [&](const auto& each) {
    return now.mono > each.second.first + kSearchProblemLasts;
  });
  if (!is_searching() && now.mono >= rests_until_) start(searched, now);
  if (unsaved_ && in_use_ && now.mono >= save_at_ + (urgent_ ? Duration() : kSaveBacklogsEvery))
    save(now.mono);
}

// Backlogs of a similar age share a search. One that has failed gets its own.
std::map<NodeId, UtcMicros> Backlogs::take_due(Instant now) {
  std::multimap<Instant, NodeId> due;
  for (const auto& [node, backlog] : backlogs_) {
    if (backlog.is_due(now)) due.emplace(backlog.since, node);
  }
  std::map<NodeId, UtcMicros> nodes;
  if (due.empty()) return nodes;
  const Backlog first = backlogs_.at(due.begin()->second);
  for (const auto& [since, node] : due) {
    Backlog& backlog = backlogs_.at(node);
    const bool joins = first.failures == 0 && backlog.failures == 0 &&
                       std::abs(backlog.from - first.from) < kUtcDay / 4;
    if (!nodes.empty() && (!joins || nodes.size() == kSearchedNodesMax)) continue;
    nodes[node] = std::exchange(backlog.from, kLatestUtc);
    backlog.awaits_reading = true;
  }
  return nodes;
}

void Backlogs::start(const std::vector<const ManagedRule*>& rules, const Moment& now) {
  job_ = {.nodes = take_due(now.mono), .started = now.mono};
  if (job_.nodes.empty()) return;
  // The result replaces the episodes that are known, so it must cover them.
  for (const auto& [key, found] : found_) {
    if (job_.nodes.contains(key.node)) lower_to(job_.nodes, key.node, found.episodes[0].began);
  }
  for (const ManagedRule* const rule : rules) {
    BacklogSearch search{.rule = rule->name(),
                         .text = rule->condition_text(),
                         .condition = *rule->condition,
                         .rule_began = rule->row.time};
    for (const auto& [node, from] : job_.nodes) {
      if (rule->query ? !rule->selects(node) : !rule->instances.contains(node)) continue;
      search.nodes.push_back(node.to_string());
      search.times.extend(
          {std::max({from, rule->row.time, now.utc - kBacklogAgeMax.count()}), now.utc});
    }
    if (!search.times.empty()) job_.searches.push_back(std::move(search));
  }
  running_ = std::async(std::launch::async, [this] {
    for (const BacklogSearch& search : job_.searches)
      job_.results.push_back(search_(search, stop_.get_token()));
  });
}

void Backlogs::finish(const Rules& rules, const node::NodeReport& report) {
  running_.get();
  const Instant now = report.now.mono;
  // The searches leave most of the time to other work.
  rests_until_ = now + 4 * (now - job_.started);
  bool failed = false;
  for (std::size_t i = 0; i < job_.searches.size(); ++i) {
    const BacklogSearch& search = job_.searches[i];
    const Result<BacklogEpisodes>& result = job_.results[i];
    const auto rule = rules.find(search.rule);
    if (rule == rules.end() || rule->second.condition_text() != search.text) continue;
    if (result.ok()) {
      keep(rule->second, *result, report);
      continue;
    }
    failed = true;
    if (backlogs_.at(job_.nodes.begin()->first).failures + 1 == kSearchFailuresMax)
      problems_[search.rule] = {now, result.error().context};
  }
  for (const auto& [node, from] : std::exchange(job_, {}).nodes) {
    Backlog& backlog = backlogs_.at(node);
    backlog.failures = failed ? (backlog.failures + 1) % kSearchFailuresMax : 0;
    if (backlog.failures == 0) continue;
    backlog.from = std::min(backlog.from, from);
    backlog.awaits_reading = false;
    backlog.not_before = now + kSearchRetry;
  }
  unsaved_ = true;
}

void Backlogs::keep(const ManagedRule& rule, const BacklogEpisodes& result,
                    const node::NodeReport& report) {
  const Moment& now = report.now;
  std::map<NodeId, Duration> skews;
  for (const replication::NodeStatus& node : report.nodes) {
    if (job_.nodes.contains(node.node))
      skews[node.node] = std::chrono::abs(node.skew.value_or(Duration()));
  }
  const auto is_replaced = [&](const Key& key, const Found& found) {
    return key.rule == rule.name() && job_.nodes.contains(key.node) &&
           found.searched_at != now.mono;
  };
  for (const auto& [id, series] : result) {
    const Key key{rule.name(), NodeId::from_string(id.node).value_or(NodeId()), id.key};
    if (!job_.nodes.contains(key.node)) continue;
    std::vector<PastEpisode> episodes = series.episodes;
    if (!episodes.empty() && episodes.back().ended == 0) {
      // The reading that ends this episode need not be late, and no evaluator may report the end.
      if (Backlog& backlog = backlogs_.at(key.node); !fires_live(rule, key)) {
        if (backlog.from == kLatestUtc) {
          backlog.not_before =
              now.mono + std::min((now.mono - backlog.grown_at) / 4, kBacklogWaitMax);
        }
        backlog.from = std::min(backlog.from, episodes.back().began);
        const Instant since = open_.contains(key) ? open_.at(key).since : now.mono;
        if (open_.size() < kKeptSeriesMax || open_.contains(key))
          open_[key] = {series.device, rule.condition_text(), {episodes.back()}, since, now.mono};
      }
      episodes.pop_back();
    }
    if (episodes.empty()) continue;
    if (found_.size() >= kKeptSeriesMax && !found_.contains(key)) {
      problems_[rule.name()] = {now.mono, "too many series have episodes"};
      continue;
    }
    const Instant since = found_.contains(key) ? found_.at(key).since : now.mono;
    found_[key] = {series.device,
                   rule.condition_text(),
                   std::move(episodes),
                   since,
                   now.mono,
                   skews[key.node] + (rule.query ? kRunsDiffer + rule.query->every : kTimesDiffer)};
  }
  forget_if(is_replaced);
  offer_open(is_replaced);
}

void Backlogs::offer_open(const std::function<bool(const Key&, const Found&)>& is_done) {
  std::erase_if(open_, [&](const auto& each) { return is_done(each.first, each.second); });
}

void Backlogs::forget_if(const std::function<bool(const Key&, const Found&)>& is_done) {
  const auto ends = [&](const auto& each) { return is_done(each.first, each.second); };
  if (std::erase_if(found_, ends) > 0) unsaved_ = true;
}

bool Backlogs::is_settled(const Key& key, Instant now) const {
  const Found& found = found_.at(key);
  if (now < found.searched_at + kEvaluatorFirst || open_.contains(key)) return false;
  return std::ranges::none_of(found.episodes, &PastEpisode::has_gap) ||
         now >=
             std::min(backlogs_.at(key.node).grown_at + kGapPause, found.since + kBacklogWaitMax);
}

std::vector<PastEpisode> Backlogs::unheard(const Key& key, const std::string& channel) const {
  const Found& found = found_.at(key);
  const auto heard = heard_.find({channel, key.rule, key.node.to_string(), key.series});
  return heard == heard_.end() ? found.episodes
                               : heard->second.unheard(found.episodes, found.slack);
}

std::string Backlogs::problem(const std::string& rule) const {
  for (const auto& [key, open] : open_) {
    if (key.rule != rule || updated_at_ < open.since + kBatchPause) continue;
    return "late readings of " + open.device + (key.series.empty() ? "" : " " + key.series) +
           " end in alarm, which began at " + utc_second_text(open.episodes[0].began);
  }
  const auto found = problems_.find(rule);
  if (found == problems_.end()) return "";
  return "it could not test late readings (" + found->second.second + ")";
}

std::map<NodeId, UtcMicros> Backlogs::unfinished() const {
  std::map<NodeId, UtcMicros> nodes = job_.nodes;
  for (const auto& [node, backlog] : backlogs_) {
    if (backlog.from != kLatestUtc) lower_to(nodes, node, backlog.from);
  }
  for (const auto& [key, found] : found_) lower_to(nodes, key.node, found.episodes[0].began);
  return nodes;
}

void Backlogs::save(Instant now) {
  const std::map<NodeId, UtcMicros> nodes = unfinished();
  Bytes content;
  CborWriter writer(content);
  writer.array(5);
  writer.uint(kBacklogsVersion);
  writer.integer(mark_.segment);
  writer.integer(mark_.time);
  writer.array(2 * nodes.size());
  for (const auto& [node, from] : nodes) {
    writer.bytes(node.bytes);
    writer.integer(from);
  }
  writer.array(5 * heard_.size());
  for (const auto& [key, heard] : heard_) {
    for (const std::string* text : {&key.channel, &key.rule, &key.node, &key.series})
      writer.bytes(as_bytes(*text));
    heard.save(writer);
  }
  const Result<void> written =
      security::write_private_file(data_dir_ + kBacklogsFile, as_text(content));
  // The pause keeps the writes below 100 kB a second.
  save_at_ = now + std::chrono::microseconds(10 * content.size());
  urgent_ = false;
  unsaved_ = !written.ok();
  if (!written.ok())
    telemetry::warn("alert_states_not_stored", {{"error", written.error().message()}});
  for (auto& [node, backlog] : backlogs_)
    backlog.saved_from = nodes.contains(node) ? nodes.at(node) : kLatestUtc;
}

Result<void> Backlogs::restore() {
  const std::ifstream file(data_dir_ + kBacklogsFile, std::ios::binary);
  if (!file) return {};
  in_use_ = true;
  std::ostringstream stream;
  stream << file.rdbuf();
  const std::string content = stream.str();
  CborReader reader(as_bytes(content));
  DUNLIN_TRY(reader.array_of(5));
  DUNLIN_ASSIGN(const std::uint64_t version, reader.uint());
  if (version != kBacklogsVersion)
    return {Errc::unsupported, data_dir_ + kBacklogsFile + " has another version"};
  DUNLIN_ASSIGN(mark_.segment, reader.integer());
  DUNLIN_ASSIGN(const UtcMicros marked, reader.integer());
  mark_.time = std::clamp<UtcMicros>(marked, 0, kLatestUtc);
  DUNLIN_ASSIGN(const std::uint64_t nodes, reader.array());
  for (std::uint64_t left = nodes / 2; left > 0; --left) {
    NodeId node;
    DUNLIN_TRY(reader.bytes_into(node.bytes));
    DUNLIN_ASSIGN(const UtcMicros saved, reader.integer());
    const UtcMicros from = std::clamp<UtcMicros>(saved, 0, kLatestUtc);
    backlogs_[node].saved_from = from;
    grow(node, from, steady_now());
  }
  DUNLIN_ASSIGN(const std::uint64_t series, reader.array());
  for (std::uint64_t left = series / 5; left > 0; --left) {
    fleet::AlertKey key;
    for (std::string* const text : {&key.channel, &key.rule, &key.node, &key.series}) {
      DUNLIN_ASSIGN(const ByteView saved, reader.bytes());
      *text = as_text(saved);
    }
    DUNLIN_ASSIGN(heard_[key], HeardEpisodes::restore(reader));
  }
  return reader.finish();
}

}  // namespace dunlin::gateway
