#pragma once

#include "common/fleet/desired_state.h"
#include "common/fleet/update/release.h"

namespace dunlin::update {

// The agent downloads a release, and the program dunlin-updater installs it. They talk through two
// files with lines of KEY=VALUE. The updater does not trust the agent (docs/internals/updates.md).

// The folder below the agent's data directory that holds the blobs and the file `request`.
inline constexpr char kDownloadFolder[] = "update";
inline constexpr char kRequestFile[] = "request";
// With packages, this file of root has the id of the authority whose releases the updater trusts.
inline constexpr char kAuthorityFile[] = "/etc/dunlin/agent.authority";

// What the agent asks of the updater.
struct Request {
  // "plan" asks which blobs the release needs, "install" writes the other slot, and "keep" says
  // that the new version is healthy. "wait" says in `detail` why it is not healthy yet.
  std::string step;
  std::string rollout;
  Hash manifest{};
  Duration healthy_for{}, rollback_after{};
  std::string detail = {};
  bool operator==(const Request&) const = default;
};

// What the updater tells the agent. It also is the updater's own record across restarts.
struct Status {
  // One of "planned", "installed", "trying", "kept" and "failed"; empty before the first update.
  // An image shows "starting" after a boot, until its updater has looked at an unfinished update.
  std::string state = {};
  std::string rollout = {};
  std::string slot = {};  // the slot of the new version
  Duration healthy_for{}, rollback_after{};
  std::string detail = {};
  NodeId signer = {};            // the signer of the release, in the state "planned"
  std::vector<Blob> needs = {};  // the blobs to download, in the state "planned"
  std::string reason = {};       // the Error::reason in the state "failed"; usually empty
  bool operator==(const Status&) const = default;
};

// Lengths of time are rounded up to seconds. Texts are shortened and reduced to printable ASCII, so
// that a status without `needs` fits into one sector of a disk.
std::string write_request(const Request& request);
std::string write_status(const Status& status);
// Returns `malformed` if a value is missing or unusable.
Result<Request> read_request(std::string_view text);
// Leaves out values that are missing or unusable.
Status read_status(std::string_view text);

// Returns whether a rollout's id passes through these files unchanged.
bool is_rollout_id(const std::string& id);

}  // namespace dunlin::update
