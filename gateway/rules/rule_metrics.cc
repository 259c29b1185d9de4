#include "gateway/rules/rule_metrics.h"

#include <map>
#include <utility>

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
  const std::lock_guard lock(mutex_);
  for (const Firing& row : rows_) {
    const telemetry::MetricsPage::Labels labels{{"rule", row.rule}, {"node", row.node}};
    firing.add(row.series, labels);
    silenced.add(row.silenced, labels);
    acknowledged.add(row.acknowledged, labels);
  }
  page.gauge("dunlin_rules_unlisted", "Pairs of a firing rule and a device without series.")
      .add(unlisted_);
}

void Alerts::add_metrics(telemetry::MetricsPage& page) {
  if (const std::unique_lock lock(work_mutex_, std::try_to_lock); lock) {
    std::vector<RuleMetrics::Firing> rows;
    for (const auto& [name, rule] : manager_.rules()) {
      for (const auto& [node, each] : rule.instances) {
        RuleMetrics::Firing row;
        for (const auto& [series, state] : each.series) {
          if (state.state != rules::State::firing) continue;
          const Watched one{rule, node, each, series};
          ++row.series;
          row.silenced += silence_of(one, manager_.nodes().now.utc) != nullptr ? 1U : 0U;
          row.acknowledged += acknowledgement_of(one, state.episode) != nullptr ? 1U : 0U;
        }
        if (row.series == 0) continue;
        row.rule = name;
        if (node != kNoDevice) row.node = node.to_string();
        rows.push_back(std::move(row));
      }
    }
    metrics_.set(std::move(rows));
  }
  metrics_.add_to(page);
}

}  // namespace dunlin::gateway
