#include "common/storage/blocks.h"

#include <algorithm>

#include "common/core/codec/skeleton.h"
#include "common/core/log/limits.h"
#include "common/core/log/tags.h"
#include "common/storage/log_store.h"
#include "common/storage/row_values.h"
#include "common/storage/schema.h"

namespace dunlin::storage {

namespace {

constexpr std::size_t kChecksumBytes = 8, kShortChecksumBytes = 4;

ByteView without_checksum(ByteView bytes) {
  return bytes.first(bytes.size() - std::min(bytes.size(), kChecksumBytes));
}

// Returns 32 bits of FNV-1a over the texts, each followed by the byte 0xff.
std::int64_t key_of_texts(std::initializer_list<std::string_view> texts) {
  std::uint32_t hash = 2166136261U;
  for (const std::string_view text : texts) {
    for (const char c : text) hash = (hash ^ static_cast<unsigned char>(c)) * 16777619U;
    hash = (hash ^ 0xffU) * 16777619U;
  }
  return static_cast<std::int32_t>(hash);
}

}  // namespace

Result<bool> has_blocks(Connection& db) {
  DUNLIN_ASSIGN(const std::int64_t version, db.query_integer("PRAGMA main.user_version"));
  return version > kLogFormat.oldest;
}

void append_checksum(Bytes& bytes) {
  const Hash hash = sha256(bytes);
  bytes.insert(bytes.end(), hash.begin(), hash.begin() + kChecksumBytes);
}

Result<ByteView> checked(ByteView bytes) {
  const ByteView contents = without_checksum(bytes);
  const Hash hash = sha256(contents);
  if (!std::ranges::equal(bytes.subspan(contents.size()), std::span(hash).first(kChecksumBytes)))
    return {Errc::corrupt, "a checksum of a block is wrong"};
  return contents;
}

void append_short_checksum(Bytes& bytes) {
  std::uint8_t sum[8];
  store_le64(sum, loaded(key_of_texts({as_text(bytes)})));
  bytes.insert(bytes.end(), sum, sum + kShortChecksumBytes);
}

Result<ByteView> short_checked(ByteView bytes) {
  const ByteView contents = bytes.first(bytes.size() - std::min(bytes.size(), kShortChecksumBytes));
  std::uint8_t sum[8];
  store_le64(sum, loaded(key_of_texts({as_text(contents)})));
  if (!std::ranges::equal(bytes.subspan(contents.size()),
                          std::span(sum).first(kShortChecksumBytes)))
    return {Errc::corrupt, "a checksum of a summary is wrong"};
  return contents;
}

std::int64_t checksum_of(std::initializer_list<std::int64_t> numbers) {
  std::string bytes;
  for (const std::int64_t number : numbers) append_varint(bytes, loaded(number));
  return key_of_texts({bytes});
}

Result<void> for_each_chunk(ByteView part, const std::function<Result<void>(ByteView)>& take) {
  for (PayloadReader in(without_checksum(part)); !in.at_end();) {
    DUNLIN_ASSIGN(const std::uint64_t size, in.varint());
    DUNLIN_ASSIGN(const ByteView chunk, in.bytes(size));
    DUNLIN_TRY(take(chunk));
  }
  return {};
}

std::int64_t tag_key(std::string_view stream, std::string_view tag, std::string_view value) {
  return key_of_texts({stream, tag, value});
}

std::int64_t series_key(std::int64_t log, std::string_view stream, std::string_view tags_json) {
  return key_of_texts({"", std::to_string(log), stream, tags_json});
}

Result<std::vector<std::int64_t>> keys_of(std::int64_t log, std::string_view stream,
                                          std::string_view tags_json) {
  DUNLIN_ASSIGN(const Tags tags, tags_from_json(tags_json));
  std::vector<std::int64_t> keys{series_key(log, stream, tags_json)};
  for (const auto& [tag, value] : tags) keys.push_back(tag_key(stream, tag, value));
  return keys;
}

Result<Block> block_with(Connection& db, std::int64_t log, Seq seq) {
  DUNLIN_ASSIGN(
      Statement select,
      db.prepare("SELECT id, first, last, readings, bytes, arrived, state, began FROM log_blocks"
                 " WHERE log = ?1 AND first <= ?2 AND state < 3"
                 " ORDER BY first DESC LIMIT 1",
                 log, seq));
  DUNLIN_ASSIGN(const bool found, select.step());
  if (!found || loaded(select.integer(2)) < seq || select.integer(6) != 0)
    return {Errc::corrupt, "no block has the packed entry " + std::to_string(seq)};
  return Block{select.integer(0),         {loaded(select.integer(1)), loaded(select.integer(2))},
               loaded(select.integer(3)), loaded(select.integer(4)),
               select.integer(5),         select.integer(7)};
}

Result<SegmentHeader> header_in(const Statement& row, int body_column) {
  const ByteView body = row.blob(body_column);
  const Result<SegmentHeader> header =
      parse_segment(row.blob(body_column + 1).empty() ? without_checksum(body) : body);
  return header.ok() ? header : as_corrupt(header.error());
}

Result<ByteView> Unpacker::body(Connection& db, const Statement& row, int body_column) {
  if (!row.blob(body_column + 1).empty()) return row.blob(body_column);
  const Hash key = sha256(row.blob(body_column));
  if (!rebuilt_.contains(key)) {
    DUNLIN_ASSIGN(const SegmentHeader header, header_in(row, body_column));
    const std::int64_t log = row.integer(body_column + 2);
    DUNLIN_ASSIGN(const Block block, block_with(db, log, header.first));
    if (damaged_ && damaged_->first == block.id) return damaged_->second;
    if (const Result<void> done = rebuild(db, log, block, header.first); !done.ok()) {
      const Errc code = done.error().code;
      if (code != Errc::malformed && code != Errc::truncated && code != Errc::corrupt)
        return done.error();
      damaged_ = {block.id,
                  {Errc::corrupt, "block " + std::to_string(block.id) + " of log " +
                                      header.log.to_string() + ": " + done.error().context}};
      return damaged_->second;
    }
  }
  const auto found = rebuilt_.find(key);
  if (found == rebuilt_.end()) return {Errc::corrupt, "a packed segment cannot be rebuilt"};
  return ByteView(found->second);
}

// Rebuilds the segment that begins with `first`, and as many neighbours as fit in memory. Goes in
// both directions until it meets rebuilt segments, so it follows a reader in either order.
Result<void> Unpacker::rebuild(Connection& db, std::int64_t log, const Block& block, Seq first) {
  for (; cache_bytes_ > cache_bytes_max_; oldest_first_.pop_front())
    cache_bytes_ -= rebuilt_.extract(oldest_first_.front()).mapped().size();

  const std::string select =
      "SELECT body FROM segments WHERE log = ?1 AND first BETWEEN ?2 AND ?3 AND streams = x''"
      " ORDER BY first";
  DUNLIN_ASSIGN(Statement later, db.prepare(select, log, first, block.entries.last));
  DUNLIN_ASSIGN(Statement earlier,
                db.prepare(select + " DESC", log, block.entries.first, first - 1));
  Rebuilder rebuilder;
  std::vector<Bytes> skeletons;
  for (std::deque<Statement*> sides{&later, &earlier}; !sides.empty() && !rebuilder.full();) {
    Statement& side = *sides.front();
    sides.pop_front();
    DUNLIN_ASSIGN(const bool more, side.step());
    if (!more || rebuilt_.contains(sha256(side.blob(0)))) continue;
    const Result<ByteView> skeleton = checked(side.blob(0));
    if (!skeleton.ok()) continue;
    DUNLIN_TRY(rebuilder.add_skeleton(*skeleton));
    skeletons.emplace_back(side.blob(0).begin(), side.blob(0).end());
    sides.push_back(&side);
  }
  if (skeletons.empty()) return {};

  DUNLIN_ASSIGN(Statement parts,
                db.prepare("SELECT body FROM log_parts WHERE block = ?1 ORDER BY id", block.id));
  DUNLIN_FOR_EACH_ROW(parts) {
    DUNLIN_TRY(
        for_each_chunk(parts.blob(0), [&](ByteView chunk) { return rebuilder.add_chunk(chunk); }));
  }
  for (const Bytes& skeleton : skeletons) {
    DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(without_checksum(skeleton)));
    DUNLIN_ASSIGN(const std::vector<Entry> entries, rebuilder.take(header.first));
    DUNLIN_ASSIGN(Bytes segment, encode_like(header, entries));
    cache_bytes_ += segment.size();
    rebuilt_[oldest_first_.emplace_back(sha256(skeleton))] = std::move(segment);
  }
  return {};
}

// ---- the store's part ----

Result<void> LogStore::change_blocks(const LogId& log, const BlockChange& change) {
  const auto known = rows_.find(log);
  if (known == rows_.end() || !has_blocks_)
    return {Errc::storage_full, "the file had no room for the tables of blocks at its start"};
  LogRow row = known->second;
  idle_block_bytes_.reset();
  DUNLIN_ASSIGN(Transaction transaction, Transaction::begin(db_));
  DUNLIN_ASSIGN(const std::int64_t growth, change(db_));
  row.bytes += loaded(growth);
  if (growth != 0) DUNLIN_TRY(write_row(row));
  DUNLIN_TRY(allocate());
  DUNLIN_TRY(transaction.commit());
  adopt(std::move(row));
  return {};
}

Result<bool> LogStore::shrink() {
  constexpr std::int64_t kSpareShare = 64;
  DUNLIN_ASSIGN(const std::int64_t mode, db_.query_integer("PRAGMA auto_vacuum"));
  DUNLIN_ASSIGN(const std::int64_t pages, db_.query_integer("PRAGMA page_count"));
  DUNLIN_ASSIGN(const std::int64_t spare, db_.query_integer("PRAGMA freelist_count"));
  if (mode == 0 || spare <= pages / kSpareShare) {
    sqlite3_db_release_memory(db_.raw());  // packing has filled the cache with pages of blocks
    return false;
  }
  DUNLIN_TRY(db_.execute("PRAGMA incremental_vacuum(512)"));
  DUNLIN_TRY(db_.query_integer("PRAGMA wal_checkpoint(PASSIVE)"));
  return true;
}

Result<LogStore::IdleBytes> LogStore::idle_block_bytes() {
  if (!has_blocks_) return IdleBytes{};
  if (idle_block_bytes_) return *idle_block_bytes_;
  DUNLIN_ASSIGN(Statement select, db_.prepare("SELECT sum(bytes), sum(bytes * (state = 1))"
                                              " FROM log_blocks WHERE state > 0"));
  DUNLIN_TRY(select.step());
  return idle_block_bytes_.emplace(IdleBytes{loaded(select.integer(0)), loaded(select.integer(1))});
}

// Lets the blocks within `entries` expire. Returns false and changes nothing if a block lies only
// partly within them, which happens when it was made after retention had listed the segments.
Result<bool> LogStore::release_blocks(LogRow& row, Interval entries) {
  if (!has_blocks_) return true;
  std::vector<std::pair<std::int64_t, std::uint64_t>> within;
  DUNLIN_ASSIGN(Statement select, db_.prepare("SELECT id, first, last, bytes, state FROM log_blocks"
                                              " WHERE log = ?1 AND first <= ?2 AND state < 3"
                                              " ORDER BY first DESC",
                                              row.id, entries.last));
  DUNLIN_FOR_EACH_ROW(select) {
    if (loaded(select.integer(2)) < entries.first) break;
    if (select.integer(4) != 0) continue;
    if (loaded(select.integer(1)) < entries.first || loaded(select.integer(2)) > entries.last)
      return false;
    within.emplace_back(select.integer(0), loaded(select.integer(3)));
  }
  select.reset();
  for (const auto& [block, bytes] : within) {
    DUNLIN_TRY(db_.run("UPDATE log_blocks SET state = 1 WHERE id = ?1", block));
    row.bytes -= bytes;
    idle_block_bytes_.reset();
  }
  return true;
}

// Deletes the segments that begin at or after `from`. A block that loses some of its segments gets
// a lower `last`, and readers leave out its later readings.
Result<void> LogStore::delete_from(LogRow& row, Seq from) {
  DUNLIN_TRY(delete_range(row, {from, kSeqMax}));
  if (!has_blocks_) return {};
  idle_block_bytes_.reset();
  DUNLIN_ASSIGN(Statement gone, db_.prepare("SELECT sum(bytes) FROM log_blocks WHERE log = ?1"
                                            " AND first >= ?2 AND state < 3 AND state = 0",
                                            row.id, from));
  DUNLIN_TRY(gone.step());
  row.bytes -= loaded(gone.integer(0));
  gone.reset();
  for (const char* sql :
       {"UPDATE log_blocks SET state = 3 WHERE log = ?1 AND first >= ?2 AND state < 3",
        "UPDATE log_blocks SET last = ?2 - 1 WHERE log = ?1 AND last >= ?2 AND state < 3"
        " AND state > 0",
        "UPDATE log_blocks AS b SET (last, readings) = (SELECT max(last), sum(readings)"
        " FROM segments WHERE log = ?1 AND first >= b.first AND streams = x'')"
        " WHERE log = ?1 AND last >= ?2 AND state < 3 AND state = 0",
        "UPDATE series_index SET newest = x'' WHERE log = ?1 AND last >= ?2"}) {
    DUNLIN_TRY(db_.run(sql, row.id, from));
  }
  return {};
}

}  // namespace dunlin::storage
