#pragma once

#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "common/log/admission.h"
#include "common/log/entry.h"
#include "common/log/segment.h"
#include "common/replication/messages.h"

namespace dunlin::replication {

// Knows who belongs to the fleet: each node that has shown a certificate of the fleet's authority
// and was not revoked. In a fleet without an authority, everybody belongs to it.
class Members {
 public:
  explicit Members(std::shared_ptr<Admission> admission) : admission_(std::move(admission)) {}

  // Returns null in an open fleet.
  const NodeId* authority() const { return admission_ ? &admission_->authority() : nullptr; }

  bool is_authority(const NodeId& node) const {
    return admission_ != nullptr && node == admission_->authority();
  }

  // Adds a certificate from storage. It is examined when it is first needed.
  void start(const NodeId& node, Bytes certificate);
  // Checks the certificate of a Hello whose signature is valid. Returns `revoked`, or `untrusted`
  // if the certificate says something else than the Hello. Returns true if the certificate is newer
  // than the known one and should be stored.
  Result<bool> admit(const Hello& hello);
  // Verifies a third node's certificate that a peer has passed on, which costs a signature check.
  // Returns the id of the certified node if that node was unknown before.
  Result<std::optional<NodeId>> introduce(const Bytes& certificate);
  // Return whether an agent may have the logs of other nodes in its cell, or in the fleet.
  bool may_keep_cell(const NodeId& node) const;
  bool may_keep_fleet(const NodeId& node) const;
  // Returns whether the node may be in that cell.
  bool may_be_in(const NodeId& node, std::string_view cell) const;
  // Returns the name in the node's certificate, or null if there is none that was examined.
  const std::string* name_of(const NodeId& node) const;
  // Returns when the node's certificate expires, or 0 if there is none that was examined.
  UtcMicros certified_until(const NodeId& node) const;
  // Returns the certificate that introduces the node to others, or null.
  const Bytes* certificate_of(const NodeId& node);
  // Applies a Revoke of the authority's log. The latest one of a node counts.
  void revoke(Hlc at, const Revoke& revoke);
  // Returns the nodes that were revoked since the last call.
  std::vector<NodeId> take_revoked() { return std::exchange(news_, {}); }
  bool revoked(const NodeId& node) const { return revoked_.contains(node); }

  // Checks whether this node accepts messages of `node`. Returns `untrusted` without a certificate,
  // or `revoked`.
  Result<void> check(const NodeId& node);
  // Returns whether the node has ever proved that it belongs to the fleet.
  bool knows(const NodeId& node) const {
    return admission_ == nullptr || shown_.contains(node) || revoked_.contains(node) ||
           node == admission_->authority();
  }
  // Returns the last valid entry of a revoked node's log; `last` is 0 if no entry is valid. Returns
  // nothing if the node is not revoked.
  std::optional<Revoke::End> end_of(const LogId& log) const;
  // Checks whether the fleet accepts a log's entries up to `last`, regardless of their sender.
  Result<void> check(const LogId& log, Seq last);
  // Checks a segment whose origin may be revoked, in which case its signature is not trusted. Such
  // a segment must end with the hash that the revocation names, or be `vouched`: the next segment
  // of the log is verified and continues its hash chain.
  Result<void> check(const SegmentInfo& info, bool vouched) const;

 private:
  struct Shown {
    Bytes certificate;
    std::optional<Admitted> says = {};  // nothing: not examined yet
  };
  struct Revoked {
    Hlc at;
    Revoke revoke;
  };

  std::shared_ptr<Admission> admission_;
  std::map<NodeId, Shown> shown_;
  std::map<NodeId, Revoked> revoked_;
  std::vector<NodeId> news_;
};

}  // namespace dunlin::replication
