#pragma once

#include "common/inputs/settings/settings_check.h"
#include "gateway/feature.h"
#include "gateway/manage/controller.h"
#include "gateway/manage/own_inputs.h"

namespace dunlin::gateway {

// Checks settings against the configurations of the devices that would get them, encrypts their
// passwords, and saves them (docs/internals/management.md, "Configurations"). Thread-safe.
class SettingsWriter {
 public:
  using Changes = fleet::PlanWriter::Changes;  // these may have readable passwords
  using Warnings = std::vector<std::string>;
  struct Consent {
    bool force = false;    // save settings that seem to be wrong
    bool confirm = false;  // skip inputs::check_reachable()
  };

  // The arguments must outlive this object.
  SettingsWriter(const Context& context, Controller& controller, const OwnInputs& own);

  // Saves the changes. Returns `invalid_argument`, with the payload of errors_payload(), if no
  // device of some scope would accept them. Returns a warning if only some would refuse them.
  Result<Warnings> save(const fleet::PlanWriter& plan, const std::vector<std::string>& scopes,
                        const Changes& changes, Consent consent) const;
  // Checks the settings that devices get by these changes of their labels. Removals alone are never
  // refused.
  Result<Warnings> check_labels(const std::vector<fleet::Label>& changed, Consent consent) const;

  // Returns what is wrong with the changes, unless some device of the scope would accept them.
  Result<std::vector<inputs::KeyError>> errors_of(const std::string& scope,
                                                  const Changes& changes) const;
  // Returns the settings that a node would have after the changes, and saves nothing.
  Result<fleet::Settings> preview(const NodeId& node, const Changes& changes) const;

  // Returns what the gateway knows of a device, or of itself.
  static inputs::KnownDevice known_device(const FleetView& view, const fleet::Device& device);
  inputs::KnownDevice known_self(const FleetView& view) const;
  const NodeId& self() const { return self_; }

 private:
  // Devices with equal configurations are checked once.
  struct Group {
    inputs::KnownDevice known;
    std::set<std::string> overridden = {};  // the inputs that a narrower scope defines
    auto operator<=>(const Group&) const = default;
  };
  struct Targets {
    std::map<Group, std::map<NodeId, std::string>> groups;  // with the names of the devices
    fleet::Settings saved;                                  // the scope's own settings of inputs
    std::size_t micro = 0;  // the number of microcontrollers, which take no settings
  };
  Result<std::map<std::string, Targets>> targets_of(const std::vector<std::string>& scopes) const;
  // Returns the changes as one device gets them. Without `node`, passwords become placeholders.
  Result<Changes> changes_for(const Group& group, Changes changes,
                              const std::optional<NodeId>& node) const;
  // Returns the error of a group of devices that would refuse the changes.
  std::optional<Error> refusal_by(const Group& group, const Changes& changes, Consent) const;

  const std::string log_path_;
  const NodeId self_;
  Controller& controller_;
  const OwnInputs& own_;
};

// Returns the JSON object {"errors": [{"key": ..., "message": ...}]}.
std::string errors_payload(const std::vector<inputs::KeyError>& errors);

}  // namespace dunlin::gateway
