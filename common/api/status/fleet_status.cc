#include "common/api/status/fleet_status.h"

#include <algorithm>
#include <iterator>
#include <nlohmann/json.hpp>
#include <unordered_map>

#include "common/api/status/node_state.h"
#include "common/api/status/problems.h"
#include "common/base/problems/problem_table.h"
#include "common/base/text/json.h"

namespace dunlin::api {

namespace {

using nlohmann::json;
using replication::NodeStatus;
using replication::PeerState;
using NodeProblem = std::pair<const NodeStatus*, Problem>;

std::string dumped(const json& value) {
  return value.dump(-1, ' ', false, json::error_handler_t::replace);
}

const char* condition_of(const NodeStatus& node, bool offline, bool troubled, const Lag& lag) {
  if (node.revoked) return "revoked";
  if (offline) return "offline";
  if (troubled) return "trouble";
  if (lag.entries > 0) return "behind";
  return node.state == PeerState::remote ? "remote" : "ok";
}

// Returns the most urgent problems as JSON. Within one severity, cloned nodes come first. Offline
// nodes and firing rules come last, so that many of them cannot push a rare problem off the list.
json most_urgent(std::vector<NodeProblem> all) {
  std::ranges::stable_sort(all, {}, [](const NodeProblem& each) {
    const Problem& problem = each.second;
    const std::string_view code = problem.code;
    return std::tuple(problem.severity, code != "cloned",
                      code == "offline" || code == "rule_firing", -problem.since);
  });
  json out = json::array();
  for (const auto& [node, problem] : all) {
    if (out.size() == FleetStatus::kProblemsMax) break;
    out.push_back({{"node", node->node.to_string()},
                   {"name", node->name},
                   {"severity", severity_name(problem.severity)},
                   {"code", problem.code},
                   {"cause", problem.cause},
                   {"advice", problem.advice},
                   {"since_us", problem.since}});
  }
  return out;
}

// Reports the revocations that a gateway has only in part.
std::vector<Problem> incomplete_revocations(const node::NodeReport& report) {
  const auto has_gaps = [](const replication::LogStatus& log) { return log.complete < log.proven; };
  std::vector<Problem> problems;
  for (const NodeStatus& node : report.nodes) {
    if (node.authority && std::ranges::any_of(node.logs, has_gaps))
      return {make_problem(
          "revocation_incomplete",
          "This gateway lacks revocations, so it may accept readings of revoked devices.")};
    if (node.lacks_ends)
      problems.push_back(make_problem(
          "revocation_incomplete",
          "The revocation of " + node.name +
              " does not cover all its readings on this gateway, so some may be hidden.",
          {.advice = "Run `dunlin device revoke " + node.node.to_string() +
                     "` again, and name this gateway with --gateway."}));
  }
  return problems;
}

// Reports the names that several connected devices have. Many would only hide other problems.
std::vector<Problem> shared_names(const node::NodeReport& report) {
  constexpr std::size_t kNamesMax = 10;
  std::unordered_map<std::string_view, const NodeStatus*> first;  // null: reported
  std::vector<Problem> problems;
  for (const NodeStatus& node : report.nodes) {
    if (node.authority || node.revoked || node.name.empty() || is_away(node) || !node.is_device())
      continue;
    const auto [holder, fresh] = first.try_emplace(node.name, &node);
    if (fresh || holder->second == nullptr || problems.size() == kNamesMax) continue;
    problems.push_back(
        make_problem("name_shared",
                     "The devices " + holder->second->node.to_string() + " and " +
                         node.node.to_string() + " are both called " + foreign_text(node.name, 64) +
                         ", so queries by name mix their readings.",
                     {.advice = "Give one of them another name with `dunlin device rename " +
                                node.node.to_string() + " NAME`."}));
    holder->second = nullptr;
  }
  return problems;
}

}  // namespace

StatusProblems::StatusProblems(const node::NodeReport& report, const feature::Status& features)
    : report_(report) {
  for (const auto* const problems : {&features.problems, &report.problems}) {
    for (const Problem& problem : *problems)
      listed_[problem.node.value_or(report.self)].push_back(problem);
  }
}

std::vector<Problem> StatusProblems::of(const NodeStatus& node) const {
  std::vector<Problem> all;
  const auto add = [&all](std::vector<Problem> more) {
    std::ranges::move(more, std::back_inserter(all));
  };
  if (node.node == report_.self) {
    add(own_problems(report_));
    if (node.role == Role::gateway) add(incomplete_revocations(report_));
    if (node.role != Role::agent) add(shared_names(report_));
  }
  if (node.revoked || node.authority) return all;
  add(problems_of(node, is_away(node), report_));
  if (const auto found = listed_.find(node.node); found != listed_.end()) add(found->second);
  return all;
}

FleetStatus::FleetStatus(const node::NodeReport& report, const std::optional<NodeId>& only,
                         const feature::Status& features, const series::DeviceScope& scope)
    : time_(report.now.utc) {
  const bool limited = scope.is_limited();
  const StatusProblems problems(report, features);
  std::vector<NodeProblem> all, notices;
  std::size_t devices = 0, reporting = 0, attention = 0;
  for (const NodeStatus& node : report.nodes) {
    if (node.authority || node.node != only.value_or(node.node)) continue;
    if (limited && !scope.has(node.node.to_string())) continue;
    const bool offline = is_away(node);
    bool troubled = false;
    for (Problem& problem : problems.of(node)) {
      // Other causes may name other devices, and all advice is for the operator.
      if (limited && problem.code != "offline") continue;
      if (limited) problem.advice.clear();
      const bool is_notice = problem.severity == Problem::Severity::notice;
      troubled = troubled || !is_notice;
      (is_notice ? notices : all).emplace_back(&node, std::move(problem));
    }
    if (node.is_device() && !node.revoked) {
      devices += 1;
      reporting += offline ? 0U : 1U;
    }
    attention += troubled ? 1U : 0U;
    const Lag lag = lag_of(node, report.now);
    json row{node.node.to_string(),
             node.name,
             limited ? "" : node.cell,
             name_of(node.role),
             condition_of(node, offline, troubled, lag),
             lag.entries};
    if (node.silence_max > Duration()) row.push_back(node.silence_max / std::chrono::seconds(1));
    rows_.push_back(dumped(row));
  }
  std::ranges::sort(rows_);
  const std::size_t total = all.size();
  json summary{{"self", limited ? "" : report.self.to_string()},
               {"devices", devices},
               {"reporting", reporting},
               {"attention", attention},
               {"has_broker", report.broker.configured},
               {"clock_confirmed", report.now.confirmed()},
               {"sinks", json::array()},
               {"problems_total", total},
               {"problems", most_urgent(std::move(all))},
               {"notices", most_urgent(std::move(notices))}};
  if (report.group)
    summary["group"] = {{"port", limited ? 0 : report.group->port},
                        {"links", limited ? 0 : report.group->links}};
  for (const auto& [name, text] : features.members) {
    if (!limited) summary[name] = parse_json(text);
  }
  summary_ = dumped(summary);
}

std::string FleetStatus::json_with(const std::vector<std::string>& rows, bool complete) const {
  std::string out = summary_;
  out.back() = ',';
  out += "\"time_us\":" + std::to_string(time_) + ",\"complete\":" + (complete ? "true" : "false");
  out += ",\"nodes\":[";
  for (const std::string& row : rows) out.append(out.back() == '[' ? "" : ",").append(row);
  out += "]}";
  return out;
}

std::string FleetStatus::to_json() const {
  return json_with(rows_, true);
}

std::optional<std::string> FleetStatus::changes_since(const FleetStatus& before) const {
  const auto id = [](std::string_view row) { return row.substr(0, row.find(',')); };
  // If a node has disappeared, send the whole status, because a list of changed nodes cannot
  // express a removal.
  if (!std::ranges::includes(rows_, before.rows_, {}, id, id)) return to_json();
  std::vector<std::string> changed;
  std::ranges::set_difference(rows_, before.rows_, std::back_inserter(changed));
  if (changed.empty() && summary_ == before.summary_) return std::nullopt;
  return json_with(changed, false);
}

}  // namespace dunlin::api
