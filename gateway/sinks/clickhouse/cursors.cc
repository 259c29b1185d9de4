#include "gateway/sinks/clickhouse/cursors.h"

#include <set>

#include "gateway/sinks/output.h"

namespace dunlin::gateway::clickhouse {

namespace {

// Bounds the memory of one page, and keeps its query below ClickHouse's limit of 256 KiB.
constexpr std::size_t kNodesInQueryMax = 1000;

// Adds to `change` the steps that turn the claim `before` into a claim of the entries `after`.
void add_difference(const Cursors::Claim& before, const IntervalSet& after,
                    Cursors::Claim& change) {
  for (const auto& [seq, step] : before.steps) change.steps[seq] -= step;
  for (const Interval& range : after.intervals()) {
    ++change.steps[range.first];
    --change.steps[range.last + 1];
  }
}

}  // namespace

Result<LogId> log_of(const Row& row) {
  return LogId::from_string(row.cells[0] + "/" + row.cells[1] + "/" + row.cells[2]);
}

IntervalSet Cursors::Claim::entries() const {
  IntervalSet out;
  std::int64_t level = 0;
  Seq from = 0;
  for (const auto& [seq, step] : steps) {
    if (level > 0) out.insert({from, seq - 1});
    level += step;
    from = seq;
  }
  return out;
}

Result<void> Cursors::parse(const std::vector<Row>& rows, Claims& claims) {
  for (const Row& row : rows) {
    DUNLIN_ASSIGN(const LogId log, log_of(row));
    DUNLIN_ASSIGN(const auto written, row.number<std::uint32_t>(3));
    DUNLIN_ASSIGN(const Seq seq, row.number<Seq>(4));
    DUNLIN_ASSIGN(const auto step, row.number<std::int32_t>(5));
    if (seq == 0 || seq > kSeqMax + 1)
      return {Errc::malformed, "ClickHouse's table dunlin_cursors names an impossible entry"};
    claims[log][written].steps[seq] = step;
  }
  return {};
}

Cursors::Cursors(Client& client, std::string table, Duration settle)
    : client_(client),
      table_(std::move(table)),
      settle_(static_cast<std::uint32_t>(settle / std::chrono::seconds(1))) {}

Result<void> Cursors::load(const std::vector<LogId>& logs, const OnPage& on_page) {
  const std::string from = " FROM " + client_.table(table_);
  std::set<std::string> nodes;
  for (const LogId& log : logs) nodes.insert(log.node.to_string());
  if (logs.empty()) {
    DUNLIN_ASSIGN(const std::vector<Row> rows, client_.select("SELECT DISTINCT node" + from, 1));
    for (const Row& row : rows) nodes.insert(row.cells[0]);
  }
  for (auto next = nodes.begin(); next != nodes.end();) {
    std::vector<std::string> page;
    while (next != nodes.end() && page.size() < kNodesInQueryMax) page.push_back(literal(*next++));
    const std::string keys = "node, epoch, track, written, seq";
    DUNLIN_ASSIGN(
        const std::vector<Row> rows,
        client_.select("SELECT " + keys + ", sum(step) AS total" + from + " WHERE node IN (" +
                           joined(page) + ") GROUP BY " + keys + " HAVING total != 0",
                       6));
    Claims claims;
    DUNLIN_TRY(parse(rows, claims));
    DUNLIN_TRY(on_page(claims));
  }
  return {};
}

Result<void> Cursors::insert(const Claims& changes) {
  NativeBlock block;
  auto &node = block.add("node", "FixedString(32)"), &epoch = block.add("epoch", "FixedString(16)"),
       &track = block.add("track", "UInt64"), &times = block.add("written", "UInt32"),
       &seqs = block.add("seq", "UInt64"), &steps = block.add("step", "Int64");
  for (const auto& [log, claims] : changes) {
    const std::string id = log.to_string();
    for (const auto& [written, claim] : claims) {
      for (const auto& [seq, step] : claim.steps) {
        if (step == 0) continue;
        node.data.append(id, 0, 32);
        epoch.data.append(id, 33, 16);
        track.add(log.track.value);
        times.add(written);
        seqs.add(seq);
        steps.add(step);
        ++block.rows;
      }
    }
  }
  return client_.insert(table_, block);
}

Result<Entries> Cursors::read(const std::vector<LogId>& logs, const Clock& clock) {
  Entries held;
  DUNLIN_TRY(load(logs, [&](const Claims& page) -> Result<void> {
    for (const auto& [log, claims] : page) {
      IntervalSet entries;
      for (const auto& [written, claim] : claims) {
        if (written == 0 || written > clock.started) entries.insert(claim.entries());
      }
      if (!entries.empty()) held[log] = std::move(entries);
    }
    return {};
  }));
  return only_logs(std::move(held), logs);
}

Result<void> Cursors::add(const Entries& entries, const Clock& clock) {
  const std::uint32_t written = std::max(clock.now - clock.now % window(), clock.started + 2);
  Claims changes;
  for (const auto& [log, added] : entries) add_difference({}, added, changes[log][written]);
  return insert(changes);
}

Result<void> Cursors::erase(const Entries& entries) {
  std::vector<LogId> logs;
  for (const auto& [log, gone] : entries) logs.push_back(log);
  return load(logs, [&](const Claims& page) {
    Claims changes;
    for (const auto& [log, claims] : page) {
      if (!entries.contains(log)) continue;
      for (const auto& [written, claim] : claims) {
        IntervalSet left = claim.entries();
        left.erase(entries.at(log));
        add_difference(claim, left, changes[log][written]);
      }
    }
    return insert(changes);
  });
}

Result<void> Cursors::settle(const Clock& clock) {
  return load({}, [&](Claims& page) {
    Claims changes;
    for (auto& [log, claims] : page) {
      IntervalSet permanent = claims[0].entries();
      for (const auto& [written, claim] : claims) {
        const bool is_void = written <= clock.started;
        const bool is_old = std::uint64_t{written} + window() + settle_ <= clock.now;
        if (written == 0 || (!is_void && !is_old)) continue;
        if (!is_void) permanent.insert(claim.entries());
        add_difference(claim, {}, changes[log][written]);
      }
      // Write the permanent claim only if its entries have changed. Two gateways may run distrust()
      // at the same time, and would then both add the same correction.
      if (permanent != claims[0].entries()) add_difference(claims[0], permanent, changes[log][0]);
    }
    return insert(changes);
  });
}

}  // namespace dunlin::gateway::clickhouse
