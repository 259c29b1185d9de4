#pragma once

#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/core/codec/segment_codec.h"
#include "common/core/log/chain.h"
#include "common/core/log/stream_quota.h"
#include "common/security/keys.h"
#include "common/storage/logs/log_store.h"
#include "tests/support/temp_dir.h"

namespace dunlin::storage::fleet {

// A node that writes real, signed segments into a LogStore.
class Origin {
 public:
  Origin(LogStore& store, std::uint64_t epoch)
      : store_(store), key_(*security::NodeKey::generate()), epoch_{epoch} {
    append(kControlTrack, {Open{key_->public_key(), "node"}});
    flush(kControlTrack);
  }

  std::uint64_t clock_ms = 1'700'000'000'000;  // stamps the entries

  std::string node() const { return key_->node().to_string(); }
  const Bytes& public_key() const { return key_->public_key(); }
  Signer& signer() const { return *key_; }
  LogId log(Track track = kSamplesTrack) const { return {key_->node(), epoch_, track}; }

  // Starts a new epoch (a fresh set of logs), as a reflashed node does.
  void set_epoch(std::uint64_t epoch) {
    epoch_.value = epoch;
    epochs_ += 1;
    append(kControlTrack, {Open{key_->public_key(), "node"}});
    flush(kControlTrack);
  }

  void define(std::uint64_t id, std::uint64_t version, StreamSchema schema) {
    append(kControlTrack, {Define{id, version, std::move(schema)}});
    flush(kControlTrack);
  }

  // Defines a few more streams of 200 integers than a node's quota holds. Returns the last id.
  std::uint64_t define_beyond_quota(std::uint64_t first) {
    StreamSchema wide;
    for (int i = 0; i < 200; ++i)
      wide.fields.push_back({std::to_string(i), FieldType::int64, std::string(128, 'u'), 0});
    const std::uint64_t last = first + kOriginDefinitionsMax / definition_cost(wide) + 3;
    for (std::uint64_t id = first; id <= last; ++id) {
      wide.name = "wide" + std::to_string(id);
      append(kControlTrack, {Define{id, 1, wide}});
    }
    flush(kControlTrack);
    return last;
  }

  Seq append(Track track, std::vector<Op> ops) {
    Log& log_state = logs_[log(track)];
    if (log_state.chain.empty()) log_state.hashes.push_back(chain_start(log(track)));
    const Seq seq = log_state.chain.entries.size() + 1;
    Entry entry{seq, Hlc::of(clock_ms + seq, epochs_), std::move(ops)};
    log_state.hashes.push_back(
        log_state.chain.add(std::move(entry), log_state.hashes.back()).value().after);
    return seq;
  }
  Seq append(std::vector<Op> ops) { return append(kSamplesTrack, std::move(ops)); }

  // Stores [first, last] as one segment (or as few as the limits allow).
  void store(Track track, Seq first, Seq last) {
    Log& log_state = logs_[log(track)];
    const ChainView chain = log_state.chain;
    const auto segments = build_segments(log(track), log_state.hashes[first - 1], 0,
                                         chain.from(first - 1).first(last - first + 1), *key_);
    ASSERT_TRUE(segments.ok()) << segments.error().message();
    const auto outcomes = store_.commit({.segments = *segments});
    ASSERT_TRUE(outcomes.ok()) << outcomes.error().message();
    for (const WriteOutcome& outcome : *outcomes) {
      ASSERT_EQ(outcome.kind, WriteOutcome::Kind::stored);
    }
    log_state.stored = std::max(log_state.stored, last);
  }
  void store(Seq first, Seq last) { store(kSamplesTrack, first, last); }

  // Stores all entries that were appended since the last call.
  void flush(Track track = kSamplesTrack) {
    const Log& log_state = logs_[log(track)];
    store(track, log_state.stored + 1, log_state.chain.entries.size());
  }

  // Returns the hash of an entry of readings.
  const Hash& hash_of(Seq seq) { return logs_[log()].hashes[seq]; }

  // Truncates the log of readings after entry `last`, both in this object and in the store. Later
  // appends fork the log.
  void roll_back(Seq last) {
    Log& log_state = logs_[log()];
    log_state.chain.entries.resize(last);
    log_state.chain.links.resize(last);
    log_state.hashes.resize(last + 1);
    log_state.stored = last;
    ASSERT_TRUE(store_.commit({.rollbacks = {{log(), last, log_state.hashes[last]}}}).ok());
  }

 private:
  struct Log {
    Chain chain;
    std::vector<Hash> hashes;  // hashes[n] is the log's hash after entry n
    Seq stored = 0;
  };
  LogStore& store_;
  std::unique_ptr<security::NodeKey> key_;
  Epoch epoch_;
  std::uint16_t epochs_ = 0;  // makes the clock of a later epoch greater
  std::map<LogId, Log> logs_;
};

// A timestamp and one integer per field. For a decimal field, the integer is the mantissa.
struct IntegerRow {
  std::int64_t time;
  std::vector<std::int64_t> values;
};
inline Samples integers(std::uint64_t stream, const std::vector<IntegerRow>& rows) {
  Samples samples{.stream = stream, .boot = {}, .base = rows.front().time, .rows = {}};
  samples.rows = Rows(rows.front().values.size());
  for (const IntegerRow& row : rows) {
    samples.rows.begin_row(row.time);
    for (const std::int64_t value : row.values) samples.rows.add_integer(value);
  }
  return samples;
}

// A LogStore in a folder of its own.
class FleetTest : public testing::Test {
 protected:
  static constexpr std::int64_t kStart = 1'700'000'000'000'000;
  static constexpr std::int64_t kSecond = 1'000'000;

  FleetTest()
      : path_(folder_.file("log.db")),
        own_key_(*security::NodeKey::generate()),
        verifier_(security::make_mbedtls_verifier()) {
    LogStore::Options options{.path = path_, .fresh_epoch = Epoch{1}};
    store_ =
        std::make_unique<LogStore>(*LogStore::open(options, own_key_->node(), *verifier_, nullptr));
  }

  // Opens the store again as a gateway does, with the tables of history. Origins stay valid.
  void open_as_gateway() {
    *store_ = *LogStore::open({.path = path_, .fresh_epoch = Epoch{1}, .history = true},
                              own_key_->node(), *verifier_, nullptr);
  }

  // Runs SQL directly on the database file, bypassing the store.
  void tamper(const std::string& sql) {
    Result<Connection> db = Connection::open(path_, SQLITE_OPEN_READWRITE);
    ASSERT_TRUE(db.ok());
    const Result<void> done = db->execute(sql.c_str());
    ASSERT_TRUE(done.ok()) << done.error().message();
  }

  dunlin::test::TempDir folder_;
  std::string path_;
  std::unique_ptr<security::NodeKey> own_key_;
  std::unique_ptr<Verifier> verifier_;
  std::unique_ptr<LogStore> store_;
};

}  // namespace dunlin::storage::fleet
