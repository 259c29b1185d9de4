#include "common/series/catalog/log_list.h"

#include <algorithm>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/core/codec/checksum.h"
#include "common/core/codec/segment_codec.h"
#include "common/series/catalog/rows.h"
#include "common/storage/logs/anchors.h"

namespace dunlin::series {

namespace {

using NamesOfNodes = std::map<std::string, std::string>;  // by the node's id

Result<NamesOfNodes> read_names_of_nodes(storage::Connection& db) {
  NamesOfNodes names;
  DUNLIN_ASSIGN(storage::Statement select, db.prepare("SELECT node, name FROM nodes"));
  DUNLIN_FOR_EACH_ROW(select) {
    names[std::string(select.text(0))] = select.text(1);
  }
  return names;
}

// Sets the texts that queries show. The logs of a replaced board show as those of its successor.
void name_log(const Replacements& replaced, NamesOfNodes& names, Catalog::Log& log) {
  const std::string author = log.log.node.to_string();
  log.node = replaced.present(author);
  log.name = replaced.name_of(log.node, names[log.node]);
  log.epoch = epoch_text(log.log.epoch);
  const auto renamed = replaced.renamed.find(log.node);
  if (renamed != replaced.renamed.end()) {
    log.names = renamed->second;
    log.names.insert(log.names.begin(), DeviceName{names[author]});
  }
}

Seq last_that_counts(const std::map<NodeId, Revoke>& revocations, const LogId& log) {
  const auto revoked = revocations.find(log.node);
  if (revoked == revocations.end()) return kSeqMax;
  const Revoke::End* end = revoked->second.end_of(log);
  return end != nullptr ? end->last : 0;
}

// Sets Log::stamp. The points of a device replace each other across its logs. So all these logs
// get one stamp, which changes if any of them is revoked or joins the device.
void stamp_logs(std::vector<Catalog::Log>& logs) {
  std::map<std::string, std::uint64_t> stamp_of_device;
  for (const Catalog::Log& log : logs) {
    const bool is_revoked = log.last < kSeqMax;
    const bool is_replaced = log.node != log.log.node.to_string();
    if (is_revoked || is_replaced)
      stamp_of_device[log.node] += xxh64(as_bytes(log.log.to_string()), log.last);
  }
  for (Catalog::Log& log : logs) {
    const auto found = stamp_of_device.find(log.node);
    if (found != stamp_of_device.end()) log.stamp = found->second;
  }
}

// Returns the clock of the first stored entry in track 0 of a log's epoch, or 0 if it is unknown.
Result<std::uint64_t> first_clock_of_epoch(storage::Connection& db, const LogId& log) {
  constexpr std::uint64_t kUnknown = 0;
  const char* const sql =
      "SELECT body FROM logs l JOIN segments s ON s.log = l.id WHERE"
      " node = ?1 AND epoch = ?2 AND track = 0 ORDER BY first LIMIT 1";
  DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql, log.node.bytes, log.epoch.value));
  DUNLIN_ASSIGN(const bool found, select.step());
  if (!found) return kUnknown;
  const Result<SegmentHeader> header = parse_segment(select.blob(0));
  if (!header.ok()) return kUnknown;
  const auto entries = decode_entries(*header);
  if (!entries.ok()) return kUnknown;
  return entries->front().hlc.value;
}

}  // namespace

Result<RevokedNodes> read_log_list(storage::Connection& db, const Replacements& replaced,
                                   const CatalogFilter& filter, Catalog::Data& catalog) {
  RevokedNodes revoked;
  DUNLIN_ASSIGN(revoked.revocations, storage::read_revocations(db));
  DUNLIN_ASSIGN(NamesOfNodes names, read_names_of_nodes(db));
  DUNLIN_ASSIGN(storage::Statement select,
                db.prepare("SELECT id, node, epoch, track FROM logs"
                           " WHERE track <> 0 ORDER BY node, epoch, track"));
  DUNLIN_FOR_EACH_ROW(select) {
    Catalog::Log log{.id = select.integer(0), .log = {}, .node = {}, .epoch = {}};
    DUNLIN_ASSIGN(log.log.node, read_node(select, 1));
    if (filter.hides(log.log.node)) continue;
    log.log.epoch = read_epoch(select, 2);
    log.log.track.value = static_cast<std::uint64_t>(select.integer(3));
    name_log(replaced, names, log);
    log.last = last_that_counts(revoked.revocations, log.log);
    if (log.last > 0 && !holds_tables(log.log.track))
      revoked.counting_epochs.insert({log.log.node, log.log.epoch});
    catalog.logs.push_back(std::move(log));
  }
  for (const Catalog::Log& log : catalog.logs) {
    for (const std::string& former : replaced.former_names(log.name))
      catalog.present_names[former] = log.name;
  }
  stamp_logs(catalog.logs);
  return revoked;
}

Result<void> order_logs(storage::Connection& db, std::vector<Catalog::Log>& logs) {
  const auto has_points = [](const Catalog::Log* log) {
    return std::ranges::any_of(*log->definitions,
                               [](const auto& each) { return each.second->has_points(); });
  };
  std::map<std::string_view, std::vector<Catalog::Log*>> by_device;
  for (Catalog::Log& log : logs) {
    if (!holds_tables(log.log.track)) by_device[log.node].push_back(&log);
  }
  for (const auto& [device, own] : by_device) {
    // It takes a segment for each log, so we leave out the usual device.
    const bool has_one_epoch = own.front()->log.epoch == own.back()->log.epoch;
    if (has_one_epoch && std::ranges::count_if(own, has_points) < 2) continue;
    for (Catalog::Log* const log : own) {
      DUNLIN_ASSIGN(log->began, first_clock_of_epoch(db, log->log));
    }
  }
  return {};
}

}  // namespace dunlin::series
