#include "common/core/replication/peers/members.h"

#include <algorithm>

namespace dunlin::replication {

namespace {

Error refusal(Errc code, const NodeId& node, const char* why) {
  return {code, "node " + node.to_string() + why};
}

}  // namespace

void Members::start(const NodeId& node, Bytes certificate) {
  if (admission_ != nullptr && !certificate.empty()) shown_[node] = {std::move(certificate)};
}

Result<bool> Members::admit(const Hello& hello) {
  constexpr std::size_t kTurnedDownMax = 1024;
  Result<bool> admitted = examine(hello);
  turned_down_.erase(hello.node);
  if (admitted.ok()) return admitted;
  if (turned_down_.size() == kTurnedDownMax) turned_down_.erase(turned_down_.begin());
  turned_down_.insert(hello.node);
  return admitted;
}

Result<bool> Members::examine(const Hello& hello) {
  if (admission_ == nullptr) return false;
  if (revoked(hello.node)) return refusal(Errc::revoked, hello.node, " was revoked");
  if (hello.certificate.empty())
    return refusal(Errc::untrusted, hello.node, " sent no certificate");
  const auto known = shown_.find(hello.node);
  const bool same = known != shown_.end() && known->second.certificate == hello.certificate;
  std::optional<Admitted> says;
  if (same) says = known->second.says;
  if (!says) {
    DUNLIN_ASSIGN(says, admission_->examine(hello.certificate));
  }
  if (says->node != hello.node || says->gateway != (hello.role == Role::gateway) ||
      says->name != hello.name)
    return refusal(Errc::untrusted, hello.node, " has another name or role in its certificate");
  // A node may present two valid certificates in turn. Keep the stored one if it expires later than
  // the received one, or if both say the same.
  if (!same && check(hello.node).ok()) {
    const Admitted& counts = *shown_.at(hello.node).says;
    if (says->until < counts.until || *says == counts) return false;
  }
  shown_[hello.node] = {hello.certificate, std::move(says)};
  return !same;
}

Result<std::optional<NodeId>> Members::introduce(const Bytes& certificate) {
  if (admission_ == nullptr) return std::optional<NodeId>();
  DUNLIN_ASSIGN(Admitted says, admission_->examine(certificate));
  const NodeId node = says.node;
  if (all_invalidated(node)) return refusal(Errc::revoked, node, " was revoked");
  // A renewal may have changed the node's rights. As in admit(), the later expiry counts.
  if (const Result<const Admitted*> known = examine(node);
      known.ok() &&
      std::pair(says.until, says.manages) <= std::pair((*known)->until, (*known)->manages))
    return std::optional<NodeId>();
  shown_[node] = {certificate, std::move(says)};
  return std::optional(node);
}

bool Members::holds(const NodeId& node, const Bytes& certificate) const {
  const auto shown = shown_.find(node);
  return shown != shown_.end() && shown->second.certificate == certificate;
}

bool Members::may_keep_cell(const NodeId& node) const {
  if (admission_ == nullptr) return true;
  const auto shown = shown_.find(node);
  return shown != shown_.end() && shown->second.says && shown->second.says->mirror;
}

bool Members::may_keep_fleet(const NodeId& node) const {
  return may_keep_cell(node) && (admission_ == nullptr || shown_.at(node).says->fleet);
}

bool Members::is_privileged(const NodeId& node) const {
  if (admission_ == nullptr) return true;
  const Result<const Admitted*> says = examine(node);
  return says.ok() && ((*says)->gateway || (*says)->manages);
}

bool Members::manages(const NodeId& node) const {
  const Result<const Admitted*> says = examine(node);
  return says.ok() && (*says)->manages;
}

bool Members::is_gateway(const NodeId& node) const {
  const Admitted* const says = identity_of(node);
  return says != nullptr && says->gateway;
}

bool Members::may_be_in(const NodeId& node, std::string_view cell) const {
  if (admission_ == nullptr) return true;
  const Admitted* const says = identity_of(node);
  return says != nullptr && (says->cells.empty() || std::ranges::count(says->cells, cell) > 0 ||
                             (says->gateway && cell == kBackboneName));
}

const Admitted* Members::identity_of(const NodeId& node) const {
  if (!shown_.contains(node)) return nullptr;
  const Result<const Admitted*> says = examine(node);
  return says.ok() ? *says : nullptr;
}

const Bytes* Members::certificate_of(const NodeId& node) {
  const bool counts = shown_.contains(node) && !all_invalidated(node) && examine(node).ok();
  return counts ? &shown_.at(node).certificate : nullptr;
}

void Members::revoke(Hlc at, const Revoke& revoke) {
  const NodeId& node = revoke.node;
  const auto [known, fresh] = revoked_.try_emplace(node, Revoked{{}, {node, {}, 0, 0}});
  if (fresh) news_.push_back(node);
  const Hlc stamp = revoke.stamp(at);
  if (revoke.parts == 0 || (known->second.revoke.whole() && stamp <= known->second.at)) return;
  std::vector<Revoke>& parts = parts_[{node, stamp}];
  const auto place = std::ranges::lower_bound(parts, revoke.part, {}, &Revoke::part);
  if (place == parts.end() || place->part != revoke.part) parts.insert(place, revoke);
  if (parts.size() < revoke.parts) return;
  known->second = {stamp, Revoke::join(parts)};
  parts_.erase({node, stamp});
}

Result<void> Members::check(const NodeId& node) {
  if (admission_ == nullptr) return {};
  if (revoked(node)) return refusal(Errc::revoked, node, " was revoked");
  DUNLIN_TRY(examine(node));
  return {};
}

Result<const Admitted*> Members::examine(const NodeId& node) const {
  const auto known = shown_.find(node);
  if (known == shown_.end()) return refusal(Errc::untrusted, node, " has not sent a certificate");
  if (known->second.says) return &*known->second.says;
  Result<Admitted> says = admission_->examine(known->second.certificate);
  if (!says.ok() || says->node != node) {
    shown_.erase(known);  // the stored certificate is not valid in this fleet
    return refusal(Errc::untrusted, node, " has not sent a certificate of this fleet");
  }
  return &known->second.says.emplace(*std::move(says));
}

std::optional<Revoke::End> Members::end_of(const LogId& log) const {
  const auto revoked = revoked_.find(log.node);
  if (revoked == revoked_.end()) return std::nullopt;
  const Revoke::End* end = revoked->second.revoke.end_of(log);
  return end == nullptr ? Revoke::End{log.epoch, log.track, 0, {}} : *end;
}

Result<void> Members::check(const LogId& log, Seq last) {
  if (admission_ != nullptr && log.node == admission_->authority() && log.track == kControlTrack)
    return {};
  const auto revoked = revoked_.find(log.node);
  if (revoked == revoked_.end()) return check(log.node);
  // A revoked node's certificate no longer counts. But the revocation names the last valid entry of
  // each log, and we still accept the entries up to that one.
  const Revoke::End* end = revoked->second.revoke.end_of(log);
  if (end == nullptr || last > end->last)
    return refusal(Errc::revoked, log.node, " was revoked before these entries");
  return {};
}

Result<void> Members::check(const SegmentInfo& info, bool vouched) const {
  const auto revoked = revoked_.find(info.log.node);
  if (revoked == revoked_.end()) return {};
  // After the last valid entry of a log, the revocation may name the entry before each gap.
  const std::vector<Revoke::End>& ends = revoked->second.revoke.ends;
  const auto named = std::ranges::find_if(ends, [&](const Revoke::End& end) {
    return end.epoch == info.log.epoch && end.track == info.log.track && end.last == info.last &&
           end.hash != Hash{};
  });
  const bool valid = info.last <= end_of(info.log)->last;
  if (named != ends.end() ? named->hash == info.after : vouched && valid) return {};
  return refusal(Errc::revoked, info.log.node, " was revoked, and nothing proves these entries");
}

}  // namespace dunlin::replication
