#include "gateway/manage/device_overrides.h"

#include "common/node/stored_mirrors.h"
#include "common/storage/log_file.h"

namespace dunlin::gateway {

namespace {

// Stands among the streams of a mirror for those of other nodes.
constexpr char kMirroredStreams[] = "";

}  // namespace

void DeviceOverrides::Stream::add(const query::Correction& correction) {
  const std::set<std::string> listed(correction.nodes.begin(), correction.nodes.end());
  const auto note = [&](const std::string& node, TimeSpan span) {
    if (!listed.empty() && !listed.contains(node)) return;
    corrected[node].times.extend(span);
    if (correction.action == query::Correction::Action::rename_stream)
      corrected[node].new_names.insert(correction.new_name);
  };
  TimeSpan times = correction.times();
  for (const auto& of_log : correction.entries) note(of_log.first.node.to_string(), times);
  if (!correction.entries.empty()) return;
  TimeSpan ahead = times;  // for the devices whose clocks were ahead
  // Without this end, one correction would make all later answers warn.
  if (!correction.is_standing() && times.last == kAllTimes.last &&
      times.first < correction.written_before) {
    times.last = correction.written_before;
    ahead.last = saturating_add(times.last, kUtcDay);
  }
  for (const auto& of_log : correction.heads) note(of_log.first.node.to_string(), ahead);
  if (listed.empty()) note("", times);
  for (const std::string& node : listed) note(node, times);
}

bool DeviceOverrides::set(const query::Corrections& corrections,
                          const query::Metadata::Rows& metadata) {
  for (auto& named : streams_) named.second = {};
  for (const query::Correction& each : corrections) {
    for (const std::string& name : each.streams) {
      Stream& stream = streams_[name];
      if (!each.undone) stream.add(each);
    }
  }
  for (const auto& [key, row] : metadata) {
    // A unit of degrees can make a field a direction.
    const Field said{.name = key.field,
                     .unit = row.unit.value_or(""),
                     .kind = row.kind.value_or(FieldKind::unknown)};
    const FieldKind kind = query::Metadata().describe(key.stream, "", {}, said).kind;
    if (kind != FieldKind::unknown) streams_[key.stream].kinds[key.device].emplace(key.field, kind);
  }
  const bool was_in_force = in_force_;
  in_force_ = std::ranges::any_of(streams_, [](const auto& named) {
    return !named.second.corrected.empty() || !named.second.kinds.empty();
  });
  return streams_.size() != searched_ || (in_force_ && !was_in_force);
}

Result<void> DeviceOverrides::find_devices(const std::string& log_path, const NodeId& self) {
  if (!in_force_ && streams_.size() == searched_) return {};
  DUNLIN_ASSIGN(storage::Connection db, storage::open_log_file(log_path));
  DUNLIN_ASSIGN(storage::Statement select,
                db.prepare("SELECT node, name FROM streams"
                           " WHERE (node < ?1 OR node > ?1) AND length(node) = 16"));
  select.with(self.bytes);
  DUNLIN_FOR_EACH_ROW(select) {
    const auto stream = streams_.find(select.text(1));
    if (stream == streams_.end()) continue;
    NodeId node;
    std::ranges::copy(select.blob(0), node.bytes.begin());
    streams_of_[node].insert(stream->first);
  }
  DUNLIN_ASSIGN(const std::vector<NodeId> mirrors, node::stored_mirrors(db));
  for (auto& of_node : streams_of_) of_node.second.erase(kMirroredStreams);
  for (const NodeId& mirror : mirrors) streams_of_[mirror].insert(kMirroredStreams);
  searched_ = streams_.size();
  return {};
}

query::Overrides DeviceOverrides::of(const fleet::Device& device) const {
  constexpr std::size_t kListedBytesMax = 4096;
  const auto names = streams_of_.find(device.node);
  if (names == streams_of_.end()) return {};
  const std::set<std::string> ids{"", device.node.to_string()}, device_names{"", device.name};
  query::Overrides all;
  const bool mirror = names->second.contains(kMirroredStreams);
  for (auto named = streams_.begin(); mirror && named != streams_.end(); ++named) {
    Corrected of_all;
    for (const auto& [id, each] : named->second.corrected) {
      of_all.times.extend(each.times);
      of_all.new_names.insert(each.new_names.begin(), each.new_names.end());
    }
    for (const std::string& new_name : of_all.new_names) all.push_back({new_name});
    if (!of_all.times.empty()) all.push_back({.stream = named->first, .times = of_all.times});
  }
  for (const std::string& name : names->second) {
    if (name == kMirroredStreams) continue;
    const Stream& stream = streams_.at(name);
    TimeSpan times;
    for (const std::string& id : ids) {
      const auto found = stream.corrected.find(id);
      if (mirror || found == stream.corrected.end()) continue;
      times.extend(found->second.times);
      for (const std::string& new_name : found->second.new_names) all.push_back({new_name});
    }
    if (!times.empty()) all.push_back({.stream = name, .times = times});
    for (const std::string& device_name : device_names) {
      const auto found = stream.kinds.find(device_name);
      if (found == stream.kinds.end()) continue;
      for (const auto& [field, kind] : found->second) all.push_back({name, kind, field});
    }
  }
  // Kinds come first, because a kind without a name makes the answers of all times warn.
  std::stable_partition(all.begin(), all.end(),
                        [](const auto& each) { return !each.field.empty(); });
  std::size_t listed = 0;
  for (std::size_t bytes = 0; listed < all.size() && bytes < kListedBytesMax; ++listed)
    bytes += query::encode_overrides({all[listed]}).size();
  std::map<FieldKind, TimeSpan> rest;
  for (; all.size() > listed; all.pop_back()) rest[all.back().kind].extend(all.back().times);
  for (const auto& [kind, times] : rest) all.push_back({.kind = kind, .times = times});
  return all;
}

}  // namespace dunlin::gateway
