#include "gateway/rules/renamed_alerts.h"

#include <algorithm>

#include "common/base/text/text.h"
#include "gateway/rules/backlogs.h"
#include "gateway/rules/rule_manager.h"

namespace dunlin::gateway {

namespace {

// Splits the `series` of a row into the key and the time of its names.
std::pair<std::string, UtcMicros> key_and_time(const std::string& series) {
  const std::size_t mark = series.rfind("}@");
  if (series.ends_with('}') || mark == std::string::npos) return {series, Lineage::kWritten};
  return {mark == 1 ? "" : series.substr(0, mark + 1),
          number_from<UtcMicros>(series.substr(mark + 2)).value_or(Lineage::kWritten)};
}

// Chooses the series of a row among those that its key may mean.
std::string series_for_row(const ManagedRule& rule, const Lineage& lineage,
                           const fleet::AlertKey& row) {
  const auto [marked, time] = key_and_time(row.series);
  std::string key = Backlogs::series_in(marked);
  const Lineage::Keys keys = lineage.present({*rule.condition, row.node, key}, time);
  const Result<NodeId> node = NodeId::from_string(row.node);
  const auto instance = node.ok() ? rule.instances.find(*node) : rule.instances.end();
  if (instance == rule.instances.end()) return keys.front();
  const rules::SeriesStates& known = instance->second.series;
  if (time >= lineage.time() && known.contains(key)) return key;
  for (const bool must_fire : {true, false}) {
    for (const std::string& each : keys) {
      if (known.contains(each) && (!must_fire || known.at(each).state == rules::State::firing))
        return each;
    }
  }
  // The row of a query may come from another of its streams.
  return rule.query && known.contains(key) ? key : keys.front();
}

}  // namespace

rules::SeriesStates with_present_keys(const rules::SeriesStates& states,
                                      const PresentKeys& present) {
  const auto rank = [](const rules::AlertState& state) {
    return std::pair(state.state == rules::State::firing, state.episode.id);
  };
  rules::SeriesStates moved;
  for (const auto& [key, state] : states) {
    for (const std::string& each : present(key)) {
      const auto [known, is_new] = moved.try_emplace(each, state);
      if (!is_new && rank(state) > rank(known->second)) known->second = state;
    }
  }
  return moved;
}

void move_series(const rules::Engine& old, const PresentKeys& present, rules::Engine& fresh) {
  const bool is_missing = old.condition().is_missing();
  const auto goes_on = [&](const rules::Series& one, const rules::Series& other) {
    if (one.met_since && other.met_since && (!is_missing || one.firing() == other.firing()))
      return is_missing && !one.firing() ? one.last_seen > other.last_seen
                                         : *one.met_since < *other.met_since;
    return one.last_seen > other.last_seen;
  };
  std::map<std::string, rules::Series> moved;
  for (const auto& [key, series] : old.series()) {
    for (const std::string& each : present(key)) {
      const auto [known, is_new] = moved.try_emplace(each, series);
      if (!is_new && goes_on(series, known->second)) known->second = series;
    }
  }
  moved.try_emplace("", rules::Series{.first_seen = old.series().at("").first_seen});
  // The saved form has all that matters, and a restored engine counts its memory anew.
  rules::Engine renamed = old;
  renamed.series() = std::move(moved);
  Bytes saved;
  CborWriter writer(saved);
  renamed.save(writer);
  CborReader reader(saved);
  if (!fresh.restore(reader).ok()) return fresh.warn(rules::kStateFileLost, old.high_watermark());
  if (fresh.problem() != old.problem()) fresh.warn(old.problem(), old.high_watermark());
}

void rename_reports(AlertInstance& instance, const PresentKeys& present) {
  const rules::AlertState whole = instance.series.at("");
  instance.series = with_present_keys(instance.series, present);
  instance.series.try_emplace("", rules::AlertState{.condition = whole.condition});
  instance.problem() = whole.problem;
}

void take_over(const ManagedRule& before, const ManagedRule& rule, const NodeId& node,
               rules::SeriesStates& continued) {
  const auto was = before.instances.find(node), is = rule.instances.find(node);
  if (was == before.instances.end() || was->second.evaluator != "device" ||
      is == rule.instances.end() || !is->second.taken_over ||
      before.condition_text() != rule.condition_text())
    return;
  for (const auto& [key, state] : was->second.series) {
    if (state.state == rules::State::firing) continued[key] = state;
  }
}

rules::Alert taken_over(rules::Alert alert) {
  alert.evaluator = "gateway";
  // A device without a clock knows no `began`, but its ids are about the time.
  if (alert.episode.began == 0) alert.episode.began = alert.episode.id;
  return alert;
}

bool silence_selects(const rules::Silence& silence, const rules::Silence::Target& target,
                     const rules::Condition& condition, const Lineage& lineage) {
  if (silence.tags.empty() || silence.time >= lineage.time()) return silence.selects(target);
  const std::string own = rules::series_key(silence.tags);
  return silence.selects({target.rule, target.node, target.device, own}) &&
         std::ranges::any_of(
             lineage.former({condition, target.node, target.series}, silence.time),
             [&](const std::string& key) {
               return silence.selects({target.rule, target.node, target.device, key});
             });
}

Tags present_tags(const rules::Silence& silence, const ManagedRule* rule, const Lineage& lineage) {
  if (silence.tags.empty() || silence.time >= lineage.time()) return silence.tags;
  // Like the row of a query, a silence has any part of the tags.
  rules::Condition scope;
  scope.query = {"", {"*"}};
  std::string node;
  if (rule != nullptr && rule->condition.ok()) {
    const rules::Condition& condition = *rule->condition;
    if (condition.query) scope = condition;
    if (!condition.query && !condition.any_stream) {
      std::vector<std::string> streams;
      for (const series::Correction& each : lineage.corrections()) {
        std::ranges::copy_if(each.streams, std::back_inserter(streams),
                             [&](const std::string& stream) { return condition.concerns(stream); });
        if (condition.concerns(each.new_name)) streams.push_back(each.new_name);
      }
      scope.query = {"", std::move(streams)};
    }
    for (const auto& [id, instance] : rule->instances) {
      if (!silence.device.empty() &&
          (instance.device == silence.device || id.to_string() == silence.device))
        node = id.to_string();
    }
  }
  const Lineage::Keys keys =
      lineage.present({scope, node, rules::series_key(silence.tags)}, silence.time);
  return keys.size() == 1 && !keys[0].empty() ? rules::tags_of_series(keys[0]) : silence.tags;
}

Lineage::Keys AlertNames::present_keys(const Lineage& lineage, const Lineage::Named& row) {
  const auto [key, time] = key_and_time(row.key);
  return lineage.present({row.condition, row.node, key}, time);
}

void AlertNames::update(const Rules& rules, std::shared_ptr<const Lineage> lineage,
                        const fleet::NotifiedAlerts& rows) {
  if (lineage->version() == 0) {
    *this = {};
    return;
  }
  std::uint64_t checksum = rows.size();
  for (const auto& [key, alert] : rows) checksum += static_cast<std::uint64_t>(alert.recorded);
  for (const auto& [name, rule] : rules) {
    checksum = 31 * checksum + static_cast<std::uint64_t>(rule.row.time) + (rule.has_run ? 1 : 0);
    for (const auto& [node, instance] : rule.instances) checksum += instance.series.size();
  }
  if (std::exchange(checksum_, checksum) == checksum && lineage_ == lineage) return;
  lineage_ = std::move(lineage);
  series_.clear();
  rows_.clear();
  // After a join, a series may have several rows. Each one that fires has to end.
  const auto rank = [](const rules::Alert& alert) {
    return std::pair(alert.state == rules::State::firing, alert.recorded);
  };
  for (const auto& [row, alert] : rows) {
    const auto rule = rules.find(row.rule);
    if (rule == rules.end() || !rule->second.condition.ok()) continue;
    fleet::AlertKey key = row;
    key.series = series_for_row(rule->second, *lineage_, row);
    if (const std::string own = key_and_time(row.series).first; Backlogs::series_in(own) != own)
      key.series = Backlogs::alert_key({row.rule, kNoDevice, key.series}, row.channel).series;
    series_[row] = key.series;
    std::string& chosen = rows_.try_emplace(key, row.series).first->second;
    key.series = chosen;
    if (rank(alert) > rank(rows.at(key))) chosen = row.series;
  }
  present_.clear();
  for (const auto& [key, series] : rows_)
    present_[key] = rows.at({key.channel, key.rule, key.node, series});
}

std::string AlertNames::series_of(const fleet::AlertKey& row) const {
  const auto found = series_.find(row);
  return found == series_.end() ? key_and_time(row.series).first : found->second;
}

std::string AlertNames::row_of(const fleet::AlertKey& present, const rules::Condition& condition,
                               bool has_episode) const {
  if (lineage_ == nullptr) return present.series;
  if (const auto found = rows_.find(present); found != rows_.end()) return found->second;
  // Most series have no episode, get no row, and are not worth a search.
  if (!series_.contains(present) &&
      (!has_episode ||
       !lineage_->depends_on_time({condition, present.node, Backlogs::series_in(present.series)})))
    return present.series;
  return (present.series.empty() ? "{}" : present.series) + "@" + std::to_string(lineage_->time());
}

}  // namespace dunlin::gateway
