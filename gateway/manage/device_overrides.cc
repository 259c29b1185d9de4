#include "gateway/manage/device_overrides.h"

#include "common/storage/log_file.h"

namespace dunlin::gateway {

namespace {

// Returns the times of a node's readings that a correction may change.
TimeSpan times_corrected_at(const NodeId& node, const query::Correction& correction) {
  const auto is_own = [&](const auto& of_log) { return of_log.first.node == node; };
  if (!correction.nodes.empty() && std::ranges::count(correction.nodes, node.to_string()) == 0)
    return {};
  if (!correction.entries.empty())
    return std::ranges::any_of(correction.entries, is_own) ? correction.times() : TimeSpan();
  TimeSpan times = correction.times();
  // Without this end, one correction would make all later answers warn.
  if (!correction.is_standing() && times.last == kAllTimes.last &&
      times.first < correction.written_before && std::ranges::none_of(correction.heads, is_own))
    times.last = correction.written_before;
  return times;
}

}  // namespace

bool DeviceOverrides::set(const query::Corrections& corrections,
                          const query::Metadata::Rows& metadata) {
  const std::size_t known = streams_.size();
  for (auto& named : streams_) named.second = {};
  for (const query::Correction& each : corrections) {
    for (const std::string& name : each.streams) {
      Stream& stream = streams_[name];
      if (!each.undone) stream.corrections.push_back(each);
    }
  }
  for (const auto& [key, row] : metadata) {
    // A unit of degrees can make a field a direction.
    const Field said{.name = key.field,
                     .unit = row.unit.value_or(""),
                     .kind = row.kind.value_or(FieldKind::unknown)};
    const FieldKind kind = query::Metadata().describe(key.stream, "", {}, said).kind;
    if (kind != FieldKind::unknown) streams_[key.stream].kinds.emplace(key.device, key.field, kind);
  }
  return streams_.size() != known;
}

Result<void> DeviceOverrides::find_devices(const std::string& log_path, const NodeId& self) {
  if (streams_.empty()) return {};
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
  return {};
}

query::Overrides DeviceOverrides::of(const fleet::Device& device) const {
  constexpr std::size_t kListedMax = 32;
  const auto names = streams_of_.find(device.node);
  if (names == streams_of_.end()) return {};
  query::Overrides all;
  for (const std::string& name : names->second) {
    const Stream& stream = streams_.at(name);
    TimeSpan times;
    for (const query::Correction& each : stream.corrections) {
      times.extend(times_corrected_at(device.node, each));
      if (each.action == query::Correction::Action::rename_stream) all.push_back({each.new_name});
    }
    if (!times.empty()) all.push_back({.stream = name, .times = times});
    for (const auto& [only, field, kind] : stream.kinds) {
      if (only.empty() || only == device.name) all.push_back({name, kind, field});
    }
  }
  std::map<FieldKind, TimeSpan> rest;
  for (; all.size() > kListedMax; all.pop_back()) rest[all.back().kind].extend(all.back().times);
  for (const auto& [kind, times] : rest) all.push_back({.kind = kind, .times = times});
  return all;
}

}  // namespace dunlin::gateway
