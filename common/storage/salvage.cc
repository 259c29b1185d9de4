#include "common/storage/salvage.h"

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <limits>
#include <map>

#include "common/core/codec/log_state_codec.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/log/chain.h"
#include "common/storage/schema.h"

namespace dunlin::storage {

namespace {

constexpr std::size_t kPageSizes[] = {1024, 4096};  // of agents, and of gateways
constexpr std::size_t kBatch = 64;

// Opens a database and reads what it can, even if the file is shorter than its header says.
Result<Connection> open_damaged(const std::string& path, int flags) {
  DUNLIN_ASSIGN(Connection db, Connection::open(path, flags));
  DUNLIN_TRY(db.execute("PRAGMA writable_schema = ON"));
  DUNLIN_TRY(db.query_integer("SELECT count(*) FROM segments WHERE id = 0"));
  return db;
}

// Returns the first page of an empty database with this page size, which it creates at `path`.
// `shrinks` chooses the layout of a gateway's file.
Result<std::string> fresh_first_page(const std::string& path, std::size_t page_bytes,
                                     bool shrinks) {
  DUNLIN_ASSIGN(Connection db, Connection::open(path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE));
  const std::string size = "PRAGMA page_size = " + std::to_string(page_bytes);
  DUNLIN_TRY(db.execute(size.c_str()));
  if (shrinks) DUNLIN_TRY(db.execute("PRAGMA auto_vacuum = INCREMENTAL"));
  for (const char* step : schema_steps(shrinks)) DUNLIN_TRY(db.execute(step));
  std::string page(page_bytes, '\0');
  std::ifstream(path, std::ios::binary).read(page.data(), static_cast<std::streamsize>(page_bytes));
  // Make the header's two change counters differ, so that SQLite ignores the database size stored
  // in the header (SQLite file format, 1.3.7).
  page.replace(24, 4, std::string("\0\0\0\1", 4));
  page.replace(92, 4, std::string("\0\0\0\0", 4));
  return page;
}

void remove_file(const std::string& path) {
  std::error_code ignored;
  for (const char* suffix : {"", "-wal", "-shm", "-journal"})
    std::filesystem::remove(path + suffix, ignored);
}

// Opens a copy of the damaged file, made at `path`, with a fresh first page. That page tells SQLite
// where all tables start, and is the same in every file of one schema version and page size. The
// original page size is unknown, so this tries each size in kPageSizes.
Result<Connection> open_copy(const std::string& damaged, const std::string& path) {
  Error last{Errc::corrupt, "cannot find the page size of " + damaged};
  for (const std::size_t page_bytes : kPageSizes) {
    remove_file(path);
    // The second page of a file that can shrink is a pointer map, which begins with the byte 1.
    std::ifstream second_page(damaged, std::ios::binary);
    second_page.seekg(static_cast<std::streamoff>(page_bytes));
    DUNLIN_ASSIGN(const std::string page,
                  fresh_first_page(path, page_bytes, second_page.get() == 1));
    std::error_code error;
    std::filesystem::copy_file(damaged, path, std::filesystem::copy_options::overwrite_existing,
                               error);
    if (error) return {Errc::io, "cannot copy " + damaged + ": " + error.message()};
    {
      std::fstream file(path, std::ios::in | std::ios::out | std::ios::binary);
      file.write(page.data(), static_cast<std::streamsize>(page.size()));
      if (!file.flush()) return {Errc::io, "cannot write " + path};
    }
    Result<Connection> db = open_damaged(path, SQLITE_OPEN_READWRITE);
    if (db.ok()) return db;
    last = db.error();
  }
  return last;
}

class Salvager {
 public:
  Salvager(LogStore& fresh, Verifier& verifier, LogStore::Salvage& report)
      : fresh_(fresh), verifier_(verifier), report_(report) {}

  Result<void> run(Connection& db) {
    learn_keys(db);
    const auto [first, last] = find_ids(db);
    Result<Statement> select = db.prepare("SELECT body, streams, log FROM segments WHERE id = ?1");
    if (!select.ok()) return {};
    // Read the nodes' logs of metadata first, because they hold the public keys that verify the
    // other logs. Query each row separately, so that one unreadable row does not abort the scan.
    for (const bool control : {true, false}) {
      for (std::int64_t id = first; id <= last; ++id) {
        if (const auto bytes = read(*select, id)) DUNLIN_TRY(take(id, *bytes, control));
      }
    }
    DUNLIN_TRY(flush());
    DUNLIN_TRY(take_vouched(*select));
    return take_states(db);
  }

 private:
  // A segment whose signature does not verify.
  struct Doubtful {
    LogId log;
    Seq first = 0, last = 0;
    Hash before{}, after{};
    std::int64_t id = 0;
  };
  struct Range {
    std::int64_t first = std::numeric_limits<std::int64_t>::max();
    std::int64_t last = 0;
  };

  // Returns a segment, or nothing if it cannot be read.
  std::optional<Bytes> read(Statement& select, std::int64_t id) {
    const Result<bool> row = select.with(id).step();
    if (!row.ok() || !*row) return std::nullopt;
    Bytes bytes(select.blob(0).begin(), select.blob(0).end());
    select.reset();
    return bytes;
  }

  // Finds the lowest and highest readable segment id. Scans the table and its index from both ends,
  // each time until the first error.
  static Range find_ids(Connection& db) {
    Range range;
    for (const char* walk :
         {"SELECT id FROM segments ORDER BY id", "SELECT id FROM segments ORDER BY id DESC",
          "SELECT id FROM segments INDEXED BY segments_by_log ORDER BY log, first",
          "SELECT id FROM segments INDEXED BY segments_by_log ORDER BY log DESC, first DESC"}) {
      Result<Statement> ids = db.prepare(walk);
      if (!ids.ok()) continue;
      for (Result<bool> row = ids->step(); row.ok() && *row; row = ids->step()) {
        range.first = std::min(range.first, ids->integer(0));
        range.last = std::max(range.last, ids->integer(0));
      }
    }
    return range;
  }

  // Loads the stored public keys of all nodes, in case the copies in their logs are unreadable.
  // Each key can be verified against the node id, which is its hash.
  void learn_keys(Connection& db) {
    Result<Statement> keys = db.prepare("SELECT public_key FROM nodes");
    if (!keys.ok()) return;
    for (Result<bool> row = keys->step(); row.ok() && *row; row = keys->step()) {
      const ByteView key = keys->blob(0);
      keys_[node_id_of(key)] = Bytes(key.begin(), key.end());
    }
  }

  void learn_keys(const std::vector<Entry>& entries, const NodeId& node) {
    for (const Entry& entry : entries) {
      for (const Op& op : entry.ops) {
        const auto* open = std::get_if<Open>(&op);
        if (open != nullptr && node_id_of(open->public_key) == node) keys_[node] = open->public_key;
      }
    }
  }

  Result<void> take(std::int64_t id, const Bytes& bytes, bool control) {
    const Result<SegmentHeader> header = parse_segment(bytes);
    if (!header.ok()) {
      report_.refused += control ? 1 : 0;
      return {};
    }
    if ((header->log.track == kControlTrack) != control) return {};
    Result<DecodedSegment> decoded = decode_segment(*header);
    if (!decoded.ok()) {
      report_.refused++;
      return {};
    }
    if (control) learn_keys(decoded->entries, header->log.node);
    const auto key = keys_.find(header->log.node);
    const Bytes statement = head_statement(header->log, header->last, decoded->info.after);
    if (key == keys_.end() || !verifier_.verify(key->second, statement, header->signature).ok()) {
      const SegmentInfo& info = decoded->info;
      doubtful_.push_back({info.log, info.first, info.last, info.before, info.after, id});
      report_.refused++;
      return {};
    }
    return add(bytes, *std::move(decoded));
  }

  // Recovers segments whose signature does not verify, if the hash chain links them to a verified
  // successor. Replication accepts such segments, too. Works from newest to oldest, so that each
  // recovered segment can authenticate its predecessor.
  Result<void> take_vouched(Statement& select) {
    std::sort(doubtful_.begin(), doubtful_.end(), [](const Doubtful& a, const Doubtful& b) {
      return a.log != b.log ? a.log < b.log : a.last > b.last;
    });
    // For each recovered segment, holds the hash with which the preceding segment must end.
    std::map<std::pair<LogId, Seq>, Hash> vouched;
    for (const Doubtful& item : doubtful_) {
      const LogState* state = fresh_.state(item.log);
      const Hash* verified = state == nullptr ? nullptr : state->hash_before(item.last + 1);
      const auto here = vouched.find({item.log, item.last + 1});
      const bool proven = (verified != nullptr && *verified == item.after) ||
                          (here != vouched.end() && here->second == item.after);
      if (!proven) continue;
      const Bytes bytes = read(select, item.id).value_or(Bytes());
      const Result<SegmentHeader> header = parse_segment(bytes);
      if (!header.ok()) continue;
      Result<DecodedSegment> decoded = decode_segment(*header);
      if (!decoded.ok() || decoded->info.after != item.after) continue;
      vouched[{item.log, item.first}] = item.before;
      report_.refused -= 1;
      DUNLIN_TRY(add(bytes, *std::move(decoded)));
    }
    return flush();
  }

  Result<void> add(const Bytes& bytes, DecodedSegment decoded) {
    const bool control = decoded.info.log.track == kControlTrack;
    SegmentRecord record{std::move(decoded.info), std::make_shared<const Bytes>(bytes), {}};
    if (control) record.control = std::move(decoded.entries);
    batch_.segments.push_back(std::move(record));
    return batch_.segments.size() < kBatch ? Result<void>{} : flush();
  }

  Result<void> flush() {
    DUNLIN_TRY(fresh_.commit(batch_));
    for (const SegmentRecord& record : batch_.segments) {
      report_.segments += 1;
      report_.entries += record.info.last - record.info.first + 1;
    }
    batch_ = {};
    return {};
  }

  // Restores which entries were acknowledged or deliberately deleted. Only the column `logs.state`
  // records that. Ignores a state that contradicts the salvaged entries.
  Result<void> take_states(Connection& db) {
    Result<Statement> rows = db.prepare("SELECT node, epoch, track, state FROM logs");
    if (!rows.ok()) return {};
    Changes changes;
    for (Result<bool> row = rows->step(); row.ok() && *row; row = rows->step()) {
      LogId log;
      const ByteView node = rows->blob(0);
      if (node.size() != log.node.bytes.size()) continue;
      std::copy(node.begin(), node.end(), log.node.bytes.begin());
      log.epoch.value = static_cast<std::uint64_t>(rows->integer(1));
      log.track.value = static_cast<std::uint64_t>(rows->integer(2));
      const Result<LogState> state = decode_log_state(log, rows->blob(3));
      if (!state.ok() || !agrees(*state, fresh_.state(log))) continue;
      for (const Interval& interval : state->released().intervals()) {
        if (interval.last <= state->head()) changes.releases.push_back({log, interval, {}, {}});
      }
      if (!state->acked().empty()) changes.acks.push_back({log, state->acked()});
    }
    DUNLIN_TRY(fresh_.commit(changes));
    return {};
  }

  static bool agrees(const LogState& state, const LogState* salvaged) {
    if (salvaged == nullptr) return true;
    const IntervalSet held = state.held();
    return std::all_of(salvaged->runs().begin(), salvaged->runs().end(),
                       [&](const LogState::Run& run) {
                         const Hash* before = state.hash_before(run.first);
                         const Hash* after = state.hash_after(run.last);
                         return held.contains({run.first, run.last}) &&
                                (before == nullptr || *before == run.before) &&
                                (after == nullptr || *after == run.after);
                       });
  }

  LogStore& fresh_;
  Verifier& verifier_;
  LogStore::Salvage& report_;
  std::map<NodeId, Bytes> keys_;
  std::vector<Doubtful> doubtful_;
  Changes batch_;
};

}  // namespace

Result<void> salvage(const std::string& path, LogStore& fresh, Verifier& verifier,
                     LogStore::Salvage& report) {
  const std::string copy = fresh.options().path + "-source";
  Result<Connection> db = open_damaged(path, SQLITE_OPEN_READONLY);
  if (!db.ok()) db = open_copy(path, copy);
  if (!db.ok()) {
    remove_file(copy);
    return {};
  }
  Result<void> done = Salvager(fresh, verifier, report).run(*db);
  remove_file(copy);
  if (done.ok() || done.error().code != Errc::storage_full) return done;
  report.reason += "; the disk had no room for all readings that could be salvaged";
  return {};
}

}  // namespace dunlin::storage
