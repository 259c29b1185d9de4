#include "gateway/rules/rule_metrics.h"

#include <algorithm>
#include <map>
#include <utility>

#include "common/base/time/wall_clock.h"
#include "gateway/rules/alerts.h"

namespace dunlin::gateway {

void RuleMetrics::set(std::vector<Firing> rows, std::size_t rows_max) {
  std::map<std::string, std::size_t> counts;  // by rule
  std::multimap<std::size_t, Firing*> in_turns;
  for (Firing& row : rows) in_turns.emplace(counts[row.rule]++, &row);
  std::vector<Firing> kept;
  for (const auto& [turn, row] : in_turns) {
    if (kept.size() < rows_max) kept.push_back(std::move(*row));
  }
  const std::lock_guard lock(mutex_);
  unlisted_ = rows.size() - kept.size();
  rows_ = std::move(kept);
}

void RuleMetrics::add_to(telemetry::MetricsPage& page) const {
  auto& firing = page.gauge("dunlin_rule_firing", "Series for which a rule fires.");
  auto& silenced = page.gauge("dunlin_rule_silenced", "Firing series that are silenced.");
  auto& acknowledged =
      page.gauge("dunlin_rule_acknowledged", "Firing series that somebody has acknowledged.");
  auto& fired = page.gauge(
      "dunlin_rule_fired",
      "1 for five minutes after the gateway has learnt of an episode that is not silenced.");
  const std::lock_guard lock(mutex_);
  for (const Firing& row : rows_) {
    const telemetry::MetricsPage::Labels labels{{"rule", row.rule}, {"node", row.node}};
    if (row.fired) fired.add(1, labels);
    if (row.series == 0) continue;
    firing.add(row.series, labels);
    silenced.add(row.silenced, labels);
    acknowledged.add(row.acknowledged, labels);
  }
  page.gauge("dunlin_rules_unlisted", "Pairs of a firing rule and a device without series.")
      .add(unlisted_);
}

void NewEpisodes::observe(const Key& key, const Newest& newest, Instant now) {
  std::int64_t& known = ids_.try_emplace(key, newest.is_of_this_run ? 0 : newest.id).first->second;
  if (newest.id > known && newest.is_due) add(key, now);
  known = std::max(known, newest.id);
}

void NewEpisodes::add(const Key& key, Instant found_at) {
  Instant& until = shown_until_[key];
  until = std::max(until, found_at + kShownFor);
}

void NewEpisodes::forget_rules(const std::function<bool(const std::string&)>& is_gone) {
  const auto of_gone = [&](const auto& each) { return is_gone(each.first.first); };
  std::erase_if(ids_, of_gone);
  std::erase_if(shown_until_, of_gone);
}

std::vector<NewEpisodes::Key> NewEpisodes::shown(Instant now) const {
  std::vector<Key> keys;
  for (const auto& [key, until] : shown_until_) {
    if (now < until) keys.push_back(key);
  }
  return keys;
}

void Alerts::note_new_episodes() {
  const node::NodeReport& report = manager_.nodes();
  // The gateway's clock may have been set since the start.
  const UtcMicros started =
      report.now.utc - std::chrono::duration_cast<Duration>(report.now.mono - started_at_).count();
  // Another gateway has shown the episodes of this one's outage.
  const bool has_others = std::ranges::any_of(report.nodes, [&](const auto& node) {
    return node.role == Role::gateway && node.node != report.self && !node.revoked;
  });
  new_episodes_.forget_rules([this](const auto& name) { return !manager_.rules().contains(name); });
  for (const auto& [name, rule] : manager_.rules()) {
    for (const auto& [node, each] : rule.instances) {
      const auto last = std::ranges::max_element(
          each.series, {}, [](const auto& series) { return series.second.episode.id; });
      const auto is_tested = [](const auto& series) {
        return series.second.state != rules::State::waiting;
      };
      // Until the report or the saved engine is there, old episodes may be yet to come.
      if (last == each.series.end() || each.unconfirmed ||
          (each.evaluator != "device" && std::ranges::none_of(each.series, is_tested)))
        continue;
      const rules::Episode& episode = last->second.episode;
      const UtcMicros ended = episode.ended == 0 ? report.now.utc : episode.ended;
      const UtcMicros until = std::max(ended, episode.id);
      // A device gives a rule an id before its first episode.
      const bool is_due = episode.count != 0 && last->second.state != rules::State::withdrawn &&
                          until >= std::max(rule.row.time, has_others ? started : 0) &&
                          silence_of({rule, node, each, last->first}, ended) == nullptr;
      new_episodes_.observe({name, node},
                            {episode.id, is_due, std::max(episode.id, episode.ended) >= started},
                            report.now.mono);
    }
  }
  // These are the late episodes that a channel has yet to hear of.
  for (const auto& [key, found] : backlogs_.found())
    new_episodes_.add({key.rule, key.node}, found.since);
}

void Alerts::add_metrics(telemetry::MetricsPage& page) {
  if (const std::unique_lock lock(work_mutex_, std::try_to_lock); lock) {
    std::map<NewEpisodes::Key, RuleMetrics::Firing> found;
    for (const NewEpisodes::Key& key : new_episodes_.shown(steady_now())) found[key].fired = true;
    for (const auto& [name, rule] : manager_.rules()) {
      for (const auto& [node, each] : rule.instances) {
        for (const auto& [series, state] : each.series) {
          if (state.state != rules::State::firing) continue;
          const Watched one{rule, node, each, series};
          RuleMetrics::Firing& row = found[{name, node}];
          ++row.series;
          row.silenced += silence_of(one, manager_.nodes().now.utc) != nullptr ? 1U : 0U;
          row.acknowledged += acknowledgement_of(one, state.episode) != nullptr ? 1U : 0U;
        }
      }
    }
    std::vector<RuleMetrics::Firing> rows;
    for (auto& [key, row] : found) {
      row.rule = key.first;
      if (key.second != kNoDevice) row.node = key.second.to_string();
      rows.push_back(std::move(row));
    }
    metrics_.set(std::move(rows));
  }
  metrics_.add_to(page);
}

}  // namespace dunlin::gateway
