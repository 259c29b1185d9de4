#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "common/core/log/admission.h"
#include "common/core/log/entry.h"
#include "common/core/log/segment.h"
#include "common/core/replication/messages.h"

namespace dunlin::replication {

// Tracks fleet membership. A member has presented a certificate from the fleet's certificate
// authority and is not revoked. In an open fleet (one without an authority), every node is a
// member.
class Members {
 public:
  explicit Members(std::shared_ptr<Admission> admission) : admission_(std::move(admission)) {}

  // Returns the id of the certificate authority, or null if the fleet has none.
  const NodeId* authority() const { return admission_ ? &admission_->authority() : nullptr; }

  bool is_authority(const NodeId& node) const {
    return admission_ != nullptr && node == admission_->authority();
  }

  // Adds a certificate loaded from storage. It is verified on first use.
  void start(const NodeId& node, Bytes certificate);
  // Verifies the certificate in a Hello whose signature the caller has checked. Returns true if the
  // certificate is new and should be stored. Fails with `revoked`, or with `untrusted` if the
  // certificate is missing or does not match the Hello.
  Result<bool> admit(const Hello& hello);
  // Verifies a certificate that a peer has relayed for another node, which costs a signature check.
  // Returns that node's id if we had no certificate for it before, or an older one.
  Result<std::optional<NodeId>> introduce(const Bytes& certificate);
  bool holds(const NodeId& node, const Bytes& certificate) const;
  // These return whether an agent is authorised to replicate its cell (group of nodes), or the
  // whole fleet.
  bool may_keep_cell(const NodeId& node) const;
  bool may_keep_fleet(const NodeId& node) const;
  // Returns whether a node is a gateway or has the operator's rights. Every node of an open fleet
  // has them.
  bool is_privileged(const NodeId& node) const;
  // These return what the node's certificate says; false without a certificate.
  bool manages(const NodeId& node) const;
  bool is_gateway(const NodeId& node) const;
  // Returns whether the node's certificate allows it to join `cell` (a group of nodes).
  bool may_be_in(const NodeId& node, std::string_view cell) const;
  // Returns what the node's certificate says, even after a revocation; null without a certificate.
  // In a fleet with an authority, this is the only source of a node's name, role, cell and class.
  const Admitted* identity_of(const NodeId& node) const;
  // Returns the node's certificate, or null if it is unknown or invalid. The certificate of a
  // revoked node still says which of its valid changes of tables count.
  const Bytes* certificate_of(const NodeId& node);
  // Applies a revocation from the authority's log. If a node has several, the latest wins.
  void revoke(Hlc at, const Revoke& revoke);
  // Returns whether the node is revoked, but we do not know yet which of its entries stay valid.
  // Until then we neither accept nor offer any.
  bool lacks_ends(const NodeId& node) const {
    return revoked(node) && !revoked_.at(node).revoke.whole();
  }
  // Returns the nodes that were revoked since the last call.
  std::vector<NodeId> take_revoked() { return std::exchange(news_, {}); }
  bool revoked(const NodeId& node) const { return revoked_.contains(node); }

  // Checks that `node` is a member. Fails with `revoked`, or with `untrusted` if it has no valid
  // certificate.
  Result<void> check(const NodeId& node);
  // Returns whether the node has ever proved that it belongs to the fleet.
  bool knows(const NodeId& node) const { return has_certificate(node) || revoked(node); }
  // Returns whether we have the node's certificate, or need none.
  bool has_certificate(const NodeId& node) const {
    return admission_ == nullptr || shown_.contains(node) || node == admission_->authority() ||
           all_invalidated(node);
  }
  // Returns whether admit() has lately refused a Hello of the node.
  bool was_turned_down(const NodeId& node) const { return turned_down_.contains(node); }
  // Returns the last valid entry of a revoked node's log; `last` is 0 if no entry is valid. Returns
  // nothing if the node is not revoked.
  std::optional<Revoke::End> end_of(const LogId& log) const;
  // Checks whether the fleet accepts a log's entries up to `last`, regardless of their sender.
  Result<void> check(const LogId& log, Seq last);
  // Fails if a revoked node wrote the segment and nothing proves it valid. The node's signature is
  // no proof, because its key may be stolen. The segment must end with a hash that the revocation
  // names, or the caller sets `vouched` because a verified segment continues its hash chain.
  Result<void> check(const SegmentInfo& info, bool vouched) const;

 private:
  struct Shown {
    Bytes certificate;
    std::optional<Admitted> says = {};  // the certificate's contents; empty until verified
  };
  struct Revoked {
    Hlc at;
    Revoke revoke;
  };

  Result<bool> examine(const Hello& hello);
  bool all_invalidated(const NodeId& node) const {
    return revoked(node) && !lacks_ends(node) && revoked_.at(node).revoke.ends.empty();
  }
  // Returns what the node's stored certificate says, after verifying it on first use.
  Result<const Admitted*> examine(const NodeId& node) const;

  std::shared_ptr<Admission> admission_;
  mutable std::map<NodeId, Shown> shown_;  // examine() fills in what a certificate says
  std::map<NodeId, Revoked> revoked_;
  std::map<std::pair<NodeId, Hlc>, std::vector<Revoke>> parts_;  // of incomplete revocations
  std::vector<NodeId> news_;
  std::set<NodeId> turned_down_;
};

}  // namespace dunlin::replication
