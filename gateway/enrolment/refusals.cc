#include "gateway/enrolment/refusals.h"

#include <algorithm>
#include <set>
#include <tuple>

#include "common/base/text.h"

namespace dunlin::gateway {

namespace {

const std::string& share_of(const RefusedDevice& device) {
  return device.token.empty() ? device.reason : device.token;
}

std::string advice_for(const RefusedDevice& device) {
  const std::string readmit = "`dunlin device readmit " + device.node.to_string() + "`";
  if (device.may_readmit && device.reason == "unknown")
    return "A restored server forgets later members and revocations. If you had revoked it, run "
           "`dunlin device revoke " +
           device.node.to_string() + "`. Only if you still have the device, run " + readmit + ".";
  if (device.may_readmit) return "If the device is yours, let it in with " + readmit + ".";
  if (device.reason == "expired") return "Run " + readmit + " at the authority.";
  if (device.reason == "revoked")
    return "Switch it off, or remove its data directory and join it with a new token.";
  if (device.reason == "name_taken")
    return "Join it with another --name, or replace the old device in the console. If it is not "
           "yours, revoke the join token " +
           device.token + ".";
  if (device.reason == "unknown")
    return "Check that the broker has the present access list, or add the device again.";
  return "If the device is yours, join it with a new token.";
}

}  // namespace

std::string RefusedDevice::explanation() const {
  if (reason == "expired") return "Its certificate has expired.";
  if (reason == "revoked") return "It is revoked.";
  if (reason == "unknown") return "It has a certificate of this fleet, but is no listed member.";
  if (reason == "name_taken") return "Its name is taken.";
  if (reason == "token_expired") return "Its join token has expired.";
  if (reason == "token_used_up") return "Its join token is used up.";
  return "The authority says: " + detail + ".";
}

void RefusedDevices::add(RefusedDevice device) {
  if (!device.may_readmit) device.evidence.clear();
  const std::lock_guard lock(mutex_);
  devices_.erase(device.node);
  std::map<std::string, std::size_t> sizes;
  for (const auto& [node, each] : devices_) sizes[share_of(each)] += 1;
  const bool own_is_full = !device.token.empty() && sizes[device.token] >= kOfTokenMax;
  if (own_is_full || devices_.size() >= kAllMax) {
    // The oldest entry of the own share goes, or else that of the largest share.
    devices_.erase(std::ranges::max_element(devices_, {}, [&](const auto& each) {
      const std::string& share = share_of(each.second);
      return std::tuple(own_is_full && share == device.token, sizes[share], -each.second.time);
    }));
  }
  devices_.emplace(device.node, device);
}

void RefusedDevices::remove(const NodeId& node) {
  const std::lock_guard lock(mutex_);
  devices_.erase(node);
}

void RefusedDevices::review(const node::NodeReport& report,
                            const std::function<bool(const NodeId&)>& is_revoked, UtcMicros now) {
  std::set<NodeId> revoked;
  for (const RefusedDevice& each : all()) {
    if (each.reason == "revoked" || is_revoked(each.node)) revoked.insert(each.node);
  }
  const std::lock_guard lock(mutex_);
  for (const replication::NodeStatus& each : report.nodes) {
    if (each.state == replication::PeerState::up && each.certified_until > now &&
        !revoked.contains(each.node))
      devices_.erase(each.node);
  }
  for (auto& [node, device] : devices_) {
    if (!revoked.contains(node)) continue;
    device.reason = "revoked";
    device.may_readmit = false;
  }
  std::erase_if(devices_, [&](const auto& each) {
    return now - each.second.time > (each.second.may_readmit ? kUtcDay : kUtcDay / 24);
  });
}

std::vector<RefusedDevice> RefusedDevices::all() const {
  std::vector<RefusedDevice> list;
  const std::lock_guard lock(mutex_);
  for (const auto& [node, device] : devices_) list.push_back(device);
  std::ranges::stable_sort(list, {}, [](const RefusedDevice& each) {
    return std::tuple(each.reason == "revoked", !each.may_readmit, !each.token.empty(), each.name);
  });
  return list;
}

std::vector<Problem> RefusedDevices::problems() const {
  constexpr std::size_t kNamedMax = 10;
  const std::vector<RefusedDevice> list = all();
  std::vector<Problem> out;
  for (const RefusedDevice& each : list) {
    const auto severity =
        each.reason == "revoked" ? Problem::Severity::notice : Problem::Severity::warning;
    if (out.size() == kNamedMax) {
      out.push_back(
          {severity, "device_refused",
           "The fleet refuses at least " + count_of(list.size() - kNamedMax, "more device") + ".",
           "The console and GET /v1/refusals list them."});
      break;
    }
    out.push_back(
        {severity, "device_refused",
         "The device " + foreign_text(each.name, 64) + " is refused. " + each.explanation(),
         advice_for(each)});
  }
  return out;
}

}  // namespace dunlin::gateway
