#pragma once

#include <condition_variable>

#include "common/feature/context.h"
#include "common/security/bundle.h"
#include "gateway/history/compactor.h"
#include "gateway/history/copier.h"

namespace dunlin::gateway::history {

// Connects a Copier to the broker. Only the thread of compaction may use it.
class PeerLink {
 public:
  static Result<std::unique_ptr<PeerLink>> open(feature::Context& context);
  ~PeerLink();

  const Copier& copier() const { return copier_; }
  // Runs the copier once, and then for each message until `pause` is over. Reports to the status.
  void serve(Compactor& compactor, Duration pause, const std::stop_token& stop);

 private:
  explicit PeerLink(feature::Context& context);
  void on_message(std::string_view topic, ByteView payload);
  void find_peers();
  Result<void> step(Compactor& compactor, const std::vector<PeerMessage>& unverified);

  feature::Context& context_;
  Copier copier_;
  std::optional<security::Membership> membership_;
  std::unique_ptr<Signer> signer_;
  std::unique_ptr<Verifier> verifier_;
  std::string topics_, filter_;
  Instant find_at_{}, step_at_{};
  bool has_peers_ = false;
  std::optional<std::pair<Instant, Error>> failure_;
  std::mutex mutex_;
  std::condition_variable_any wake_;
  std::vector<PeerMessage> inbox_;
};

}  // namespace dunlin::gateway::history
