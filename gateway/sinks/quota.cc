#include "gateway/sinks/quota.h"

#include "common/base/time/wall_clock.h"

namespace dunlin::gateway {

namespace {

// The years 2000 and 2100. Outputs keep all readings outside of them in one partition.
constexpr UtcMicros kPartitionsFrom = 946'684'800'000'000, kPartitionsUntil = 4'102'444'800'000'000;
// Partitions for times this near to the present are free, or a device would use up its quota just
// by running for years.
constexpr UtcMicros kFreeAround = 31 * kUtcDay;

std::set<std::string> charged_months(const Block& block, UtcMicros now) {
  std::set<std::string> months;
  UtcMicros day = 0;
  for (std::size_t at = block.part.begin; at < block.part.end; ++at) {
    const UtcMicros time = block.part.time(at).value_or(0);
    if (time < kPartitionsFrom || time >= kPartitionsUntil || std::abs(time - now) <= kFreeAround)
      continue;
    if (std::exchange(day, time / kUtcDay) != time / kUtcDay)
      months.insert(utc_text(time).substr(0, 7));
  }
  return months;
}

void remove_entries(Batch& batch, const Entries& entries) {
  for (auto& [stream, blocks] : batch.streams) {
    std::erase_if(blocks, [&](const Block& block) {
      const auto found = entries.find(block.log->log);
      const bool removed = found != entries.end() && found->second.contains(block.part.seq);
      batch.readings -= removed ? block.part.end - block.part.begin : 0;
      return removed;
    });
  }
  std::erase_if(batch.streams, [](const auto& stream) { return stream.second.empty(); });
  for (const auto& [log, removed] : entries) batch.entries[log].erase(removed);
  std::erase_if(batch.entries, [](const auto& log) { return log.second.empty(); });
}

}  // namespace

Quota::Quota(Limits limits, const std::vector<Charge>& earlier) : limits_(limits) {
  for (const Charge& each : earlier) charge(each);
}

void Quota::charge(const Charge& charge) {
  objects_.insert(charge.object);
  Used& used = used_[charge.node];
  if (charge.object.kind == Kind::table) used.tables += 1;
  if (charge.object.kind == Kind::column) used.columns[charge.object.stream] += 1;
  if (charge.object.kind == Kind::partition) used.partitions += 1;
}

Quota::Needs Quota::needs_of(const Batch& batch, UtcMicros now) const {
  Needs needs;
  for (const auto& [stream, blocks] : batch.streams) {
    std::set<const series::Catalog::Shape*> complete;  // these have their table and their columns
    for (const Block& block : blocks) {
      std::set<Object> missing;
      const auto need = [&](Object object) {
        if (!objects_.contains(object)) missing.insert(std::move(object));
      };
      if (!complete.contains(block.part.columns->shape)) {
        need({stream, Kind::table});
        for (const Field& field : block.fields()) need({stream, Kind::column, field.name});
        if (missing.empty()) complete.insert(block.part.columns->shape);
      }
      for (const std::string& month : charged_months(block, now))
        need({stream, Kind::partition, month});
      if (!missing.empty()) needs[{block.log->log, block.part.seq}].merge(missing);
    }
  }
  return needs;
}

const char* Quota::exceeded(const NodeId& node, const std::set<Object>& objects) {
  const Used& used = used_[node];
  Used more;
  for (const Object& object : objects) {
    if (object.kind == Kind::table && used.tables + ++more.tables > limits_.tables)
      return "tables_per_device";
    if (object.kind == Kind::partition && used.partitions + ++more.partitions > limits_.partitions)
      return "partitions_per_device";
    if (object.kind != Kind::column) continue;
    const auto before = used.columns.find(object.stream);
    const std::size_t columns = before == used.columns.end() ? 0 : before->second;
    if (columns + ++more.columns[object.stream] > limits_.columns) return "columns_per_device";
  }
  return nullptr;
}

Quota::Outcome Quota::admit(Batch& batch, UtcMicros now) {
  Outcome outcome;
  for (auto& [entry, objects] : needs_of(batch, now)) {
    const auto& [log, seq] = entry;
    std::erase_if(objects, [&](const Object& object) { return objects_.contains(object); });
    if (const char* const key = exceeded(log.node, objects)) {
      outcome.held_back[log].insert(Interval{seq, seq});
      outcome.reached[log.node] = key;
      continue;
    }
    for (const Object& object : objects)
      charge(outcome.charges.emplace_back(Charge{object, log.node}));
  }
  if (!outcome.held_back.empty()) remove_entries(batch, outcome.held_back);
  return outcome;
}

}  // namespace dunlin::gateway
