#include "gateway/manage/lost_changes.h"

#include <unistd.h>

#include <fstream>
#include <set>

#include "common/base/problems/problem_table.h"
#include "common/fleet/restore_times.h"

namespace dunlin::gateway {

namespace {

constexpr UtcMicros kShowLostChangesFor = 30 * kUtcDay;
constexpr char kRuleKey[] = "rule ";

// Returns the reported settings, and the condition of each rule under the key "rule NAME".
fleet::Settings settings_and_rules(const fleet::Device& device) {
  fleet::Settings all;
  for (const auto& [key, heard] : device.reports) {
    const fleet::Report& report = heard.report;
    if (report.kind == "settings") all.merge(fleet::settings_from(report.data));
    if (report.kind == "rule" && report.state != "removed")
      all[kRuleKey + report.subject] = fleet::alert_state_from(report).condition;
  }
  return all;
}

// Returns the keys of settings_and_rules() that the operator has written after `time`.
std::set<std::string> keys_written_after(UtcMicros time, const fleet::Plan& plan,
                                         const fleet::Device& device) {
  std::set<std::string> keys;
  for (const std::string& scope : device.scopes()) {
    for (auto [row, end] = plan.settings.equal_range(scope); row != end; ++row) {
      if (row->second.time > time) keys.insert(row->second.key);
    }
  }
  for (const fleet::Plan::ScopedRule& row : plan.rules) {
    if (row.time > time) keys.insert(kRuleKey + row.rule.name);
  }
  return keys;
}

}  // namespace

LostChanges::LostChanges(const std::string& data_dir)
    : path_(data_dir + "/" + fleet::kRestoreTimesFile) {
  std::ifstream(path_) >> saved_ >> restored_;
}

void LostChanges::hear(const NodeId& node, const fleet::Report& report, std::uint64_t order,
                       const Moment& now) {
  const auto logged = static_cast<UtcMicros>((order >> 16) * 1000);
  if (logged >= restored_ || now.utc - kShowLostChangesFor > restored_) return;
  if (report.kind != "settings" && report.kind != "rule") return;
  past_[node].at_restore.hear(report, order, now);
  if (logged < saved_) past_[node].at_backup.hear(report, order, now);
}

std::string LostChanges::lost_by(const Past& past, const fleet::Plan& plan,
                                 const fleet::Device& device, UtcMicros now) const {
  fleet::Settings saved = settings_and_rules(past.at_backup);
  fleet::Settings last = settings_and_rules(past.at_restore);
  if (saved == last) return "";
  for (const auto& [key, value] : saved) last.try_emplace(key);
  fleet::DesiredState wanted = plan.desired_for(device, now);
  for (const fleet::Rule& rule : wanted.rules)
    wanted.settings[kRuleKey + rule.name] = rule.condition;
  const std::set<std::string> decided = keys_written_after(restored_, plan, device);
  std::string lost;
  for (const auto& [key, value] : last) {
    if (value == saved[key] || value == wanted.settings[key] || decided.contains(key)) continue;
    if (!lost.empty()) lost += "; ";
    lost += value.empty() ? "the removal of " + key : key + " (" + value + ")";
  }
  return lost;
}

std::vector<Problem> LostChanges::problems(const fleet::Plan& plan,
                                           const std::map<NodeId, fleet::Device>& devices,
                                           UtcMicros now) const {
  std::vector<Problem> all;
  if (now - kShowLostChangesFor > restored_ || ::access(path_.c_str(), F_OK) != 0) return all;
  for (const auto& [node, device] : devices) {
    // Without its cell, the desired state of a device is unknown.
    if (!past_.contains(node) || device.cell.empty() || device.replaced) continue;
    const std::string lost = lost_by(past_.at(node), plan, device, now);
    if (lost.empty()) continue;
    all.push_back(make_problem(
        "changes_lost",
        "The server's backup lacks these later changes, so the restore takes them off "
        "the device: " +
            foreign_text(lost, 1000),
        {.since = restored_,
         .node = node,
         .advice = "Repeat them with `dunlin setting`, `dunlin rule` or `dunlin label`. To do "
                   "without them, delete " +
                   path_ + "."}));
  }
  return all;
}

}  // namespace dunlin::gateway
