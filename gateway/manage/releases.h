#pragma once

#include <condition_variable>
#include <mutex>
#include <thread>

#include "common/fleet/plan.h"
#include "common/fleet/update/transfer.h"
#include "common/node/node.h"
#include "gateway/feature.h"

namespace dunlin::gateway {

// Adds the manifests that the gateway has by now to the rollouts of a plan. Returns whether it has
// added any.
bool add_manifests(const std::string& data_dir, fleet::Plan& plan);

// Keeps the releases of the fleet's rollouts in the folder `releases` of the data directory, and
// serves them to devices and to other gateways (docs/internals/updates.md).
//
// The operator uploads a release to one gateway. Each other gateway downloads it as soon as it sees
// the rollout. One thread does this work, and sleeps while there is none.
class Releases {
 public:
  // `channel` must outlive the result.
  static Result<std::unique_ptr<Releases>> start(const std::string& node_id,
                                                 node::ControlChannel& channel,
                                                 const daemon::NodeConfig& config);
  ~Releases();

  // Subscribes to changes of the rollouts, and adds /v1/release.
  void attach(Context& context);

 private:
  Releases(node::ControlChannel& channel, const daemon::NodeConfig& config);

  void reread_rollouts();
  void run(const std::stop_token& stop);
  // Finds the files of releases (blobs) that this gateway lacks, and deletes those that no rollout
  // needs.
  Result<void> take_stock();
  Result<void> take(const std::string& topic, ByteView payload);
  // Asks the other gateways for the next missing blob. Returns when to call this function again.
  Instant ask(Instant now);
  Result<std::string> upload(const http::Request& request);

  node::ControlChannel& channel_;
  const LogDatabaseOptions options_;
  NodeId self_;
  std::optional<NodeId> authority_;  // nothing in a fleet without certificates
  std::vector<std::string> filters_;
  RateLimit warnings_;

  std::mutex blobs_mutex_;  // guards changes to the folder, and the next two members
  update::Blobs blobs_;
  update::Download download_{blobs_};
  std::deque<update::Blob> missing_;
  int unanswered_ = 0;  // requests for the first missing blob since the last answer

  std::mutex mutex_;
  std::condition_variable_any wake_;
  std::map<std::string, Bytes> arrived_;  // the latest message of each topic; guarded by mutex_
  bool stale_ = true;                     // guarded by mutex_
  std::jthread thread_;
};

}  // namespace dunlin::gateway
