#include "common/replication/context.h"

#include <algorithm>

namespace dunlin::replication {

namespace {

constexpr std::size_t kGapsMax = 256;  // of one log; a message has room for eight times as many

// Returns a log's head and gaps for a Vector message that has `room` for more gaps. If not all gaps
// fit, reports a lower head (possibly 0), because omitting a gap would claim entries that we lack.
Vector::Item describe(const LogId& log, const LogState& state, std::size_t& room) {
  Vector::Item item{log, state.head(), state.head_hash(), state.missing()};
  const std::size_t gaps_max = std::min(kGapsMax, room);
  if (item.missing.intervals().size() > gaps_max) {
    const LogState::Run* run = state.last_run_before(item.missing.intervals()[gaps_max].first);
    item.head = run == nullptr ? 0 : run->last;
    if (run != nullptr) item.hash = run->after;
    item.missing.erase({item.head + 1, state.head()});
  }
  if (item.head > 0) room -= item.missing.intervals().size();
  return item;
}

}  // namespace

bool Context::receives(const LogId& log) const {
  if (log.node != self()) return true;
  // A gateway writes table changes to a new log after each start, so fetching its old table logs
  // cannot conflict with its writes. It also fetches track 0 of its former epochs, which agents
  // need to verify those logs.
  if (role == Role::gateway)
    return log.track == kTablesTrack || (log.track == kControlTrack && log.epoch != epoch);
  if (log.track != kTablesTrack || log.epoch == epoch) return false;
  const LogRecord* const record = table.find(log);
  const LogRecord* const control = table.find(log.control());
  const bool written_here = control != nullptr && control->state.head() > 0;
  return !written_here || (record != nullptr && record->state.sealed());
}

Vector Context::vector_of(const NodeId& origin, const std::set<LogId>* only) {
  std::size_t room = 8 * kGapsMax;
  Vector vector{{}, only == nullptr};
  const auto add = [&](const LogId& log, const LogRecord& record) {
    // Entries beyond the head are still being written. Mark the Vector as incomplete, so that the
    // receiver does not mistake this head for the end of the log.
    if (record.writing().last().value_or(0) > record.state.head()) vector.whole = false;
    if (record.state.head() == 0) return;
    Vector::Item item = describe(log, record.state, room);
    if (item.head == 0 || vector.logs.size() == kVectorLogsMax) {
      vector.whole = false;
      return;
    }
    vector.logs.push_back(std::move(item));
  };
  if (only != nullptr) {
    for (const LogId& log : *only) {
      if (const LogRecord* record = table.find(log)) add(log, *record);
    }
    return vector;
  }
  // List the logs of the origin's present epoch first, then those of former epochs as far as they
  // fit. Omitting former epochs does not mark the Vector as incomplete, because their logs no
  // longer grow.
  const auto node = table.nodes.find(origin);
  const std::optional<Epoch> present = origin == self()            ? std::optional(epoch)
                                       : node != table.nodes.end() ? node->second.present
                                                                   : std::nullopt;
  const auto [begin, end] = table.of(origin);
  for (const bool former : {false, true}) {
    for (auto it = begin; it != end; ++it) {
      if ((present && it->first.epoch != *present) != former) continue;
      if (former && vector.logs.size() ==
                        kVectorLogsMax) {  // leave out an epoch that does not fit as a whole
        std::erase_if(vector.logs,
                      [&](const Vector::Item& item) { return item.log.epoch == it->first.epoch; });
        break;
      }
      add(it->first, it->second);
    }
  }
  std::ranges::sort(vector.logs, {}, &Vector::Item::log);
  return vector;
}

}  // namespace dunlin::replication
