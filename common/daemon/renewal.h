#pragma once

#include <optional>
#include <string>

#include "common/base/os/child_program.h"
#include "common/base/time/time.h"
#include "common/daemon/node_config.h"
#include "common/node/node_view.h"

namespace dunlin::daemon {

// Returns whether to ask for a successor of a certificate that expires at `until`. Without a
// plausible clock the answer is yes, and the authority decides.
bool is_renewal_due(UtcMicros until, UtcMicros now);

// Returns the path of another program of ours if it lies beside this one, or else just `name`.
std::string sibling_program(const std::string& name);

// Keeps a node's certificate valid. It runs `dunlin node renew` as a child, so that the node needs
// no memory for an HTTPS client. It asks once a day while a renewal is due, and about once a minute
// while the certificate is expired or refused, or while a copy waits for approval. Use it from one
// thread.
class Renewal {
 public:
  // `node` must outlive this object. Does nothing unless the node knows a gateway for renewals.
  Renewal(const NodeConfig& config, node::NodeView& node);

  // Never blocks, and returns the pause before the next call. When the data directory has a newer
  // certificate, sends SIGHUP to this process, so that the node shows it to broker and peers.
  Duration work();

 private:
  // Returns whether the data directory has a newer certificate that we can renew.
  bool load_certificate();
  bool reload_if_renewed();
  void finish(const std::string& failure);
  void report_wait(const std::string& reason);

  const std::string data_dir_;
  const bool has_budget_;
  node::NodeView& node_;
  bool waits_;           // the node is a copy without a certificate of its own
  UtcMicros until_ = 0;  // when the certificate expires; 0: we cannot renew it
  std::optional<ChildProgram> child_;
  Instant routine_at_, urgent_at_;  // the earliest times of the next request
  Duration urgent_pause_{};
  std::uint64_t refusals_ = 0;  // the broker's refusals that we have acted on
  std::string logged_;          // the last failure
};

}  // namespace dunlin::daemon
