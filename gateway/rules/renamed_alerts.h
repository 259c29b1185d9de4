#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "common/fleet/fleet_tables.h"
#include "common/rules/engine.h"
#include "gateway/rules/lineage.h"

// Carries engines, reports, recorded messages and silences over renames (docs/internals/rules.md,
// "Renames").
namespace dunlin::gateway {

struct AlertInstance;
struct ManagedRule;

// Returns the present keys of a series.
using PresentKeys = std::function<Lineage::Keys(const std::string& key)>;

// Gives the values of a map their present keys. Where keys meet, a firing series wins.
rules::SeriesStates with_present_keys(const rules::SeriesStates& states,
                                      const PresentKeys& present);
// Moves all that `old` knows to `fresh`, a new engine whose condition has the present names. Where
// keys meet, the earlier of two episodes goes on, or else the series with the newer values.
void move_series(const rules::Engine& old, const PresentKeys& present, rules::Engine& fresh);

// Gives the series that a device has reported by their written names the present ones.
void rename_reports(AlertInstance& instance, const PresentKeys& present);
// If a rename has moved the evaluation of a rule from a device to the gateways, copies the episodes
// of the device's last report into `continued`.
void take_over(const ManagedRule& before, const ManagedRule& rule, const NodeId& node,
               rules::SeriesStates& continued);
// Returns an episode that a device has reported as the gateway that takes it over knows it.
rules::Alert taken_over(rules::Alert alert);

// Returns whether a silence selects a series, by the names of the time at which it was made.
bool silence_selects(const rules::Silence& silence, const rules::Silence::Target& target,
                     const rules::Condition& condition, const Lineage& lineage);
// Returns the tags by which people now know what a silence selects. `rule` may be null.
Tags present_tags(const rules::Silence& silence, const ManagedRule* rule, const Lineage& lineage);

// Says which row of fleet_alerts belongs to which series. A row keeps its key for good, so a rename
// writes nothing. A key that has meant different series ends with "@" and the time of its names.
class AlertNames {
 public:
  using Rules = std::map<std::string, ManagedRule>;

  // Returns the present keys for the `series` of a row.
  static Lineage::Keys present_keys(const Lineage& lineage, const Lineage::Named& row);

  // Does nothing if neither rows nor names have changed since the last call.
  void update(const Rules& rules, std::shared_ptr<const Lineage> lineage,
              const fleet::NotifiedAlerts& rows);
  // Returns the present key of a row's series.
  std::string series_of(const fleet::AlertKey& row) const;
  // Returns the `series` of the row that a present series has, or will get.
  std::string row_of(const fleet::AlertKey& present, const rules::Condition& condition,
                     bool has_episode = true) const;
  // Returns the rows of the last update() under the present keys. The result may be `rows`.
  const fleet::NotifiedAlerts& by_present_keys(const fleet::NotifiedAlerts& rows) const {
    // NOLINTNEXTLINE(bugprone-return-const-ref-from-parameter): spares a copy in each pass
    return lineage_ == nullptr ? rows : present_;
  }

 private:
  std::shared_ptr<const Lineage> lineage_;  // null without renames
  std::uint64_t checksum_ = 0;
  std::map<fleet::AlertKey, std::string> series_, rows_;  // by row, and by present key
  fleet::NotifiedAlerts present_;
};

}  // namespace dunlin::gateway
