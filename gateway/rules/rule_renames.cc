// The part of RuleManager that follows renames (docs/internals/rules.md, "Renames").
#include <algorithm>

#include "common/base/time/wall_clock.h"
#include "gateway/renames/corrected_rules.h"
#include "gateway/rules/default_channels.h"
#include "gateway/rules/rule_manager.h"

namespace dunlin::gateway {

namespace {

constexpr Duration kLineageEvery = std::chrono::minutes(1), kLineageRetry = std::chrono::seconds(5);

}  // namespace

Result<void> RuleManager::read_lineage(series::Corrections corrections) {
  const Instant began = steady_now();
  DUNLIN_ASSIGN(Lineage::Source source,
                Lineage::Source::read(database_.path(), std::move(corrections)));
  lineage_ = std::make_shared<const Lineage>(std::move(source));
  lineage_at_ = began + std::max<Duration>(kLineageEvery, 100 * (steady_now() - began));
  note_changed_table("");  // limits go by name
  return {};
}

Result<std::shared_ptr<const series::Corrections>> RuleManager::list_rules(const Moment& now,
                                                                           bool fresh) {
  // The former list serves for a while if this fails.
  if (lineage_->version() != 0 && !rules_.empty() && now.mono >= lineage_at_ &&
      !read_lineage(lineage_->corrections()).ok())
    lineage_at_ = now.mono + kLineageRetry;
  std::shared_ptr<const series::Corrections> corrections;
  bool listed = false;
  const auto list = [&](const FleetView& view) {
    corrections = view.corrections;
    listed = Lineage::version_of(*corrections) == lineage_->version();
    if (listed) list_instances(view, now);
  };
  DUNLIN_TRY(controller_.read_view(list, fresh));
  while (!listed) {
    DUNLIN_TRY(read_lineage(*corrections));
    DUNLIN_TRY(controller_.read_view(list));
  }
  return corrections;
}

void RuleManager::note_notified(const fleet::NotifiedAlerts& notified) {
  const auto before = std::exchange(evaluated_at_, {});
  const auto defaults_before = std::exchange(default_channels_, {});
  for (const auto& [key, alert] : notified) {
    if (key == default_since_key(key.channel)) default_channels_.insert(key.channel);
    if (alert.evaluator != "gateway" || alert.state == rules::State::withdrawn) continue;
    UtcMicros& time = evaluated_at_[{key.rule, key.node}];
    time = std::max(time, alert.recorded);
  }
  if (evaluated_at_ != before || default_channels_ != defaults_before)
    view_version_ = 0;  // see is_current()
}

bool RuleManager::needs_lineage(const ManagedRule& rule, const std::string& node) const {
  if (lineage_->has_tangled(*rule.condition, node, rule.row.time)) return true;
  const auto sent = evaluated_at_.find({rule.name(), node});
  return sent != evaluated_at_.end() && sent->second > rule.row.time &&
         std::ranges::any_of(lineage_->corrections(), [&](const series::Correction& each) {
           return Lineage::is_rename(each) && concerns(*rule.condition, each);
         });
}

bool RuleManager::lacks_rename() {
  const auto applied = watch_.applied();
  return applied.ok() && Lineage::version_of(**applied) > followed_->version();
}

PresentKeys RuleManager::keys_since(const ManagedRule& rule, const NodeId& node,
                                    UtcMicros time) const {
  return [this, &rule, id = node.to_string(), time](const std::string& key) {
    return lineage_->present({*rule.condition, id, key}, time);
  };
}

void RuleManager::follow_renames(const Moment& now) {
  queries_.follow(lineage_, now.utc);
  const auto before = std::exchange(followed_, lineage_);
  if (before->version() == lineage_->version()) return;
  unsaved_ = rules::Engine::Change::alerts;
  std::set<std::string> done;  // rules with the same condition share their engines
  for (const auto& [name, rule] : rules_) {
    const std::string& text = rule.condition_text();
    const Result<rules::Condition> former = present_condition(text, before->corrections());
    const auto is_news = [&, &condition = rule.condition](const series::Correction& each) {
      return Lineage::is_rename(each) && std::ranges::count(before->corrections(), each) == 0 &&
             (concerns(*condition, each) || concerns(*former, each));
    };
    if (!former.ok() || !rule.condition.ok() ||
        std::ranges::none_of(lineage_->corrections(), is_news) || !done.insert(text).second)
      continue;
    std::set<std::string> disturbed;
    for (const Lineage::Move& move : lineage_->moves({*former, *rule.condition}, before->time())) {
      if (move.kind != Lineage::Move::Kind::follows) disturbed.insert(move.node);
    }
    for (auto& [node, evaluator] : evaluators_) {
      evaluator.rename(text, keys_since(rule, node, before->time()), now);
      if (disturbed.contains(node.to_string())) evaluator.restart(text, now);
    }
  }
}

}  // namespace dunlin::gateway
