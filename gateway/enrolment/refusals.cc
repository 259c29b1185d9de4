#include "gateway/enrolment/refusals.h"

#include <algorithm>
#include <set>
#include <tuple>
#include <utility>

#include "common/base/problems/problem_table.h"
#include "common/base/text/text.h"

namespace dunlin::gateway {

namespace {

std::string share_of(const RefusedDevice& device) {
  if (device.original) return device.original->node.to_string();
  return device.token.empty() ? device.reason : device.token;
}

std::string advice_for(const RefusedDevice& device) {
  const std::string readmit = "`dunlin device readmit " + device.node.to_string() + "`";
  if (device.may_readmit && device.reason == "unknown")
    return "A restored server forgets later devices and revocations. If you had revoked it, run "
           "`dunlin device revoke " +
           device.node.to_string() + "`. Only if you still have the device, run " + readmit + ".";
  if (device.may_readmit) return "If the device is yours, let it in with " + readmit + ".";
  if (device.reason == "expired") return "Run " + readmit + " at the authority.";
  if (device.reason == "revoked")
    return "If its card was approved in another board, put it back there. Otherwise switch it off, "
           "or export its unsent readings, empty its data directory and join it with a new join "
           "code.";
  if (device.reason == "name_taken")
    return "Join it with another --name, or replace the old device in the console. If it is not "
           "yours, revoke the join code " +
           device.token + ".";
  if (device.reason == "unknown")
    return "Check that the broker has the present access list, or add the device again.";
  return "If the device is yours, join it with a new join code.";
}

// Returns one problem for each original, so that the copies of a stolen card hide no others.
std::vector<Problem> problems_of_copies(const std::vector<RefusedDevice>& list, std::size_t max) {
  std::map<NodeId, std::size_t> copies;
  for (const RefusedDevice& each : list) {
    if (each.original) copies[each.original->node] += 1;
  }
  std::vector<Problem> out;
  for (const RefusedDevice& each : list) {
    const std::size_t count = each.original ? std::exchange(copies[each.original->node], 0) : 0;
    if (count == 0 || out.size() == max) continue;
    out.push_back(make_problem(
        "device_copied",
        "The device " + foreign_text(each.name, 64) + " waits for approval. " + each.explanation() +
            (count > 1 ? " At least " + std::to_string(count) + " copies of that card wait." : ""),
        {.advice =
             "Run `dunlin device approve " + each.node.to_string() +
             "` with --new, --replacement or --dismiss." +
             (each.original->revoked ? "" : " If the copy is not yours, revoke the original.")}));
  }
  return out;
}

}  // namespace

std::string RefusedDevice::explanation() const {
  if (original)
    return std::string("It has a copy of the card of ") +
           (original->revoked ? "the revoked device " : "") + foreign_text(original->name, 64) +
           (serial.empty() ? "."
                           : ", and reports the serial number " + foreign_text(serial, 64) + ".") +
           (board_of ? " That is the board of " + foreign_text(board_of->name, 64) + "." : "");
  if (reason == "expired") return "Its certificate has expired.";
  if (reason == "revoked") return "It is revoked.";
  if (reason == "unknown")
    return "It has a certificate of this fleet, but is not in its list of devices.";
  if (reason == "name_taken") return "Its name is taken.";
  if (reason == "token_expired") return "Its join code has expired.";
  if (reason == "token_used_up") return "Its join code is used up.";
  return "The authority says: " + detail + ".";
}

void RefusedDevices::add(RefusedDevice device) {
  if (!device.may_readmit && !device.original) device.evidence.clear();
  const std::lock_guard lock(mutex_);
  devices_.erase(device.node);
  std::map<std::string, std::size_t> sizes;
  for (const auto& [node, each] : devices_) sizes[share_of(each)] += 1;
  const std::string own = share_of(device);
  const bool own_is_full = own != device.reason && sizes[own] >= kOfTokenMax;
  if (own_is_full || devices_.size() >= kAllMax) {
    // The oldest entry of the own share goes, or else that of the largest share.
    devices_.erase(std::ranges::max_element(devices_, {}, [&](const auto& each) {
      const std::string share = share_of(each.second);
      return std::tuple(own_is_full && share == own, sizes[share], -each.second.time);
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
    if (each.original && is_revoked(each.original->node)) revoked.insert(each.original->node);
  }
  const std::lock_guard lock(mutex_);
  for (const replication::NodeStatus& each : report.nodes) {
    if (each.state == replication::PeerState::up && each.certified_until > now &&
        !revoked.contains(each.node))
      devices_.erase(each.node);
  }
  for (auto& [node, device] : devices_) {
    if (device.original && revoked.contains(device.original->node)) device.original->revoked = true;
    if (!revoked.contains(node)) continue;
    device.original.reset();
    device.reason = "revoked";
    device.may_readmit = false;
  }
  std::erase_if(devices_, [&](const auto& each) {
    return now - each.second.time >
           (each.second.may_readmit || each.second.original ? kUtcDay : kUtcDay / 24);
  });
}

std::vector<RefusedDevice> RefusedDevices::all() const {
  std::vector<RefusedDevice> list;
  const std::lock_guard lock(mutex_);
  for (const auto& [node, device] : devices_) list.push_back(device);
  std::ranges::stable_sort(list, {}, [](const RefusedDevice& each) {
    return std::tuple(each.reason == "revoked", !each.may_readmit, !each.token.empty(),
                      each.original && each.original->revoked, each.name);
  });
  return list;
}

std::vector<Problem> RefusedDevices::problems() const {
  constexpr std::size_t kNamedMax = 10;
  std::vector<RefusedDevice> list = all();
  const std::vector<Problem> copies = problems_of_copies(list, kNamedMax);
  std::erase_if(list, [](const RefusedDevice& each) { return each.original.has_value(); });
  std::vector<Problem> out;
  for (const RefusedDevice& each : list) {
    const bool is_member = each.reason != "revoked";
    if (out.size() == kNamedMax) {
      out.push_back(notice_unless(
          is_member, make_problem("device_refused",
                                  "The fleet refuses at least " +
                                      count_of(list.size() - kNamedMax, "more device") + ".")));
      break;
    }
    out.push_back(
        notice_unless(is_member, make_problem("device_refused",
                                              "The device " + foreign_text(each.name, 64) +
                                                  " is refused. " + each.explanation(),
                                              {.advice = advice_for(each)})));
  }
  out.insert(out.end(), copies.begin(), copies.end());
  return out;
}

}  // namespace dunlin::gateway
