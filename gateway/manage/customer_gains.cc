#include "gateway/manage/customer_gains.h"

#include <algorithm>
#include <set>

#include "common/base/text/text.h"
#include "common/fleet/fleet_tables.h"
#include "common/query/query.h"
#include "common/series/corrections/replacements.h"

namespace dunlin::gateway {

namespace {

// Says whether a user or token may be limited to a label.
class CustomerLabels {
 public:
  CustomerLabels(const node::NodeReport& report, const api::Guard& guard)
      : guard_(guard),
        has_other_gateway_(std::ranges::any_of(report.nodes, [&report](const auto& each) {
          return each.role == Role::gateway && each.node != report.self && !each.revoked;
        })) {}

  // Other gateways have tokens of their own, which this node does not know.
  Result<bool> may_have_customer(const std::string& label) const {
    if (has_other_gateway_) return true;
    return guard_.has_customer(label);
  }

 private:
  const api::Guard& guard_;
  const bool has_other_gateway_;
};

// After an error, such as a timeout, the device may have readings.
bool may_have_sensor_readings(query::Reader& reader, const std::string& device) {
  const Result<query::Table> found = reader.query(
      std::string(fleet::kFindSensorReading) + " AND node = ? LIMIT 1", SqlValues{device});
  return !found.ok() || !found->rows.empty();
}

// Returns the labels whose customers would gain readings of the board `from`, if it became one
// device with the board `with`. That device has the labels and the history of both.
Result<std::set<std::string>> gaining_labels(const Context& context,
                                             const CustomerLabels& customers, const NodeId& from,
                                             const NodeId& with) {
  DUNLIN_ASSIGN(const auto devices, series::Replacements::beside(context.log_path()));
  DUNLIN_ASSIGN(series::DeviceLabels labels, series::DeviceLabels::beside(context.log_path()));
  const std::string source = devices.present(from.to_string());
  std::set<std::string> gaining;
  for (const std::string& label : labels.by_node[devices.present(with.to_string())]) {
    DUNLIN_ASSIGN(const bool matters, customers.may_have_customer(label));
    if (matters && !labels.by_node[source].contains(label)) gaining.insert(label);
  }
  if (gaining.empty()) return gaining;
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(context.log_path()));
  if (!may_have_sensor_readings(reader, source)) gaining.clear();
  return gaining;
}

// Reads the record that gateway/table_grants keeps beyond the last customer's account.
Result<bool> fleet_has_had_customers(const Context& context) {
  DUNLIN_ASSIGN(const fleet::Plan plan,
                fleet::read_plan(context.config().database.data_dir, kLatestUtc));
  for (auto [row, end] = plan.settings.equal_range(fleet::kTableGrantsScope); row != end; ++row) {
    if (row->second.key == "customers" && row->second.value) return true;
  }
  return false;
}

// The labels of a device whose readings may pass from one customer to another.
struct LabelMove {
  std::set<std::string> from = {}, to = {};
};

// `before` includes the removed labels. The former customer's account may be gone by now, and the
// new one's may not exist yet. So once a fleet has had customers, any lost label may have had one.
Result<LabelMove> find_label_move(const CustomerLabels& customers, const series::Labels& before,
                                  const series::Labels& changes, bool had_any_customer) {
  LabelMove found;
  for (const auto& [removed, change] : changes) {
    if (change.attached || !before.contains(removed)) continue;
    DUNLIN_ASSIGN(const bool had_customer, customers.may_have_customer(removed));
    if (!had_customer) continue;
    // A label without customers joined this one unasked. Only now does that turn out to be a move.
    for (const auto& [later, row] : before) {
      if (!row.attached || changes.contains(later) || row.time <= before.at(removed).time) continue;
      DUNLIN_ASSIGN(const bool was_asked, customers.may_have_customer(later));
      if (was_asked) continue;
      found.from.insert(removed);
      found.to.insert(later);
    }
  }
  for (const auto& [added, change] : changes) {
    if (!change.attached) continue;
    DUNLIN_ASSIGN(const bool gains, customers.may_have_customer(added));
    for (const auto& [other, row] : before) {
      if (other == added) continue;
      const bool stays = changes.contains(other) ? changes.at(other).attached : row.attached;
      DUNLIN_ASSIGN(const bool had_customer, customers.may_have_customer(other));
      if (!gains && (stays || !(had_customer || had_any_customer))) continue;
      found.from.insert(other);
      found.to.insert(added);
    }
  }
  return found;
}

}  // namespace

Result<std::string> gains_by_replacement(const Context& context, api::Guard& guard,
                                         const NodeId& old_node, const NodeId& new_node) {
  const CustomerLabels customers(context.node().gaps_report(), guard);
  DUNLIN_ASSIGN(const auto of_new, gaining_labels(context, customers, new_node, old_node));
  DUNLIN_ASSIGN(const auto of_old, gaining_labels(context, customers, old_node, new_node));
  std::string gains;
  if (!of_new.empty())
    gains = "customers with the label " + joined(of_new, " or ") +
            " would see the earlier readings of the new board";
  if (!of_old.empty())
    gains += (gains.empty() ? "" : ", and ") +
             ("customers with the label " + joined(of_old, " or ")) +
             " would see all readings of the old board";
  if (gains.empty()) return gains;
  return gains +
         ". To prevent that, erase the new board first: stop its agent, empty its data directory, "
         "and add it again as a new device without labels";
}

Result<std::string> gains_by_labels(const Context& context, api::Guard& guard,
                                    const std::vector<series::Label>& changed) {
  constexpr std::size_t kNamedMax = 5;
  const node::NodeReport report = context.node().gaps_report();
  const CustomerLabels customers(report, guard);
  DUNLIN_ASSIGN(const auto devices, series::Replacements::beside(context.log_path()));
  DUNLIN_ASSIGN(const auto rows, fleet::read_labels(context.config().database.data_dir));
  auto before = series::labels_by_node(rows, devices.successors);
  DUNLIN_ASSIGN(const bool had_any_customer, fleet_has_had_customers(context));
  LabelMove all;
  std::vector<std::string> names;
  for (const auto& each : series::labels_by_node(changed, devices.successors)) {
    const std::string& id = each.first;
    DUNLIN_ASSIGN(LabelMove found,
                  find_label_move(customers, before[id], each.second, had_any_customer));
    // A device without readings here counts, too, because it may have recorded offline.
    if (found.to.empty()) continue;
    all.from.merge(found.from);
    all.to.merge(found.to);
    if (names.size() == kNamedMax) {
      names.emplace_back("and further devices");
      break;
    }
    const auto known = std::ranges::find_if(
        report.nodes, [&id](const auto& status) { return status.node.to_string() == id; });
    names.push_back(devices.name_of(id, known == report.nodes.end() ? id : known->name));
  }
  if (names.empty()) return std::string();
  return "customers with the label " + joined(all.to, " or ") +
         " would see all earlier readings of " + joined(names) +
         ", also those taken under the label " + joined(all.from, " or ") +
         ". To prevent that, erase the device first: stop its agent, empty its data directory, and "
         "add it again as a new device";
}

}  // namespace dunlin::gateway
