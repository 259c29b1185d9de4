#include "common/ingest/series_cache.h"

#include <algorithm>
#include <atomic>
#include <bit>
#include <new>
#include <utility>

#include "common/base/request_budget.h"
#include "common/core/codec/checksum.h"
#include "common/formats/line_protocol.h"
#include "common/ingest/series_keys.h"

namespace dunlin::ingest {

namespace {

constexpr std::size_t kFirstBlockBytes = 64 << 10;
constexpr std::size_t kHeadBytesMax = 4096;  // with the database; all sizes then fit 16 bits

// A series, or a list of names. In a block, the sizes, the head and the text follow it. The head of
// a list is a blank and the names, so that no line can have it.
struct alignas(8) CacheRecord {
  std::uint64_t key = 0;
  std::uint32_t names = 0;  // the offset of the series' list
  std::uint16_t tags = 0, head_size = 0, text_size = 0;
  std::uint16_t database_size = 0;  // the text begins with the database

  std::span<const std::uint16_t> sizes() const {
    return {reinterpret_cast<const std::uint16_t*>(this + 1), tags};
  }
  std::string_view head() const {
    return {reinterpret_cast<const char*>(sizes().data() + tags), head_size};
  }
  std::string_view text() const { return {head().data() + head_size, text_size}; }
  std::uint32_t bytes() const {
    return (std::uint32_t{sizeof(CacheRecord)} + 2U * tags + head_size + text_size + 7U) & ~7U;
  }
  bool matches(std::string_view wanted, std::string_view database) const {
    return head() == wanted && text().substr(0, database_size) == database;
  }
};

// Returns the position of the first unescaped blank, or npos.
std::size_t head_size_of(std::string_view line) {
  std::size_t at = line.find(' ');
  while (at != std::string_view::npos && at > 0 && line[at - 1] == '\\')
    at = line.find(' ', at + 1);
  return at;
}

}  // namespace

// Records, which never change, and a hash table of their offsets. The offset 0 means none.
class SeriesCache::Block {
 public:
  // NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
  Block(std::size_t bytes, std::uint32_t number)
      : number_(number),
        bytes_(bytes),
        slots_(std::bit_floor(std::max<std::size_t>(bytes / 32, 1))),
        capacity_(bytes - std::min(bytes, slots_.size() * sizeof(std::uint32_t))),
        records_(std::make_unique_for_overwrite<std::byte[]>(capacity_)) {}

  std::uint32_t number() const { return number_; }
  std::size_t bytes() const { return bytes_; }
  bool has_room(std::size_t bytes) const { return used_ + bytes <= capacity_; }
  bool has_record_at(std::uint32_t offset) const {
    return offset != 0 && offset < used_.load(std::memory_order_acquire);
  }
  const CacheRecord& at(std::uint32_t offset) const {
    return *reinterpret_cast<const CacheRecord*>(&records_[offset]);
  }

  std::uint32_t find(std::uint64_t hash, std::string_view head, std::string_view database) const {
    for (std::size_t probe = 0; probe < kProbesMax; ++probe) {
      const std::uint32_t slot = slots_[index_of(hash, probe)].load(std::memory_order_acquire);
      if (slot == 0) break;
      const std::uint32_t offset = (slot & kOffsetMask) * kAlignment;
      if ((slot & ~kOffsetMask) == mark_of(hash) && at(offset).matches(head, database))
        return offset;
    }
    return 0;
  }

  // Needs the cache's mutex, and room. If the record's slots are all taken, it replaces another
  // record in the table. So colliding hashes cost misses, but never a long search.
  std::uint32_t add(std::uint64_t hash, const CacheRecord& record,
                    std::span<const std::uint16_t> sizes, std::string_view head,
                    std::string_view text) {
    const std::uint32_t offset = used_;
    auto* const after = reinterpret_cast<std::uint16_t*>(new (&records_[offset]) auto(record) + 1);
    char* const bytes = reinterpret_cast<char*>(std::ranges::copy(sizes, after).out);
    std::ranges::copy(text, std::ranges::copy(head, bytes).out);
    used_.store(offset + record.bytes(), std::memory_order_release);
    std::size_t probe = 0;
    while (probe + 1 < kProbesMax && slots_[index_of(hash, probe)] != 0) ++probe;
    slots_[index_of(hash, probe)].store(mark_of(hash) | offset / kAlignment,
                                        std::memory_order_release);
    return offset;
  }

 private:
  static constexpr std::size_t kProbesMax = 8;
  static constexpr std::uint32_t kAlignment = alignof(CacheRecord);
  // The other bits of a slot are from the hash, which saves looking at most other records.
  static constexpr std::uint32_t kOffsetMask = kGatewayBytes / kAlignment - 1;

  static std::uint32_t mark_of(std::uint64_t hash) {
    return static_cast<std::uint32_t>(hash >> 32) & ~kOffsetMask;
  }
  std::size_t index_of(std::uint64_t hash, std::size_t probe) const {
    return static_cast<std::size_t>((hash + probe) & (slots_.size() - 1));
  }

  const std::uint32_t number_;
  const std::size_t bytes_;
  std::vector<std::atomic<std::uint32_t>> slots_;
  const std::size_t capacity_;
  const std::unique_ptr<std::byte[]> records_;  // the system gives it pages as they are written
  std::atomic<std::uint32_t> used_ = kAlignment;
};

SeriesCache& SeriesCache::shared() {
  // It is never destroyed, because a hanging input may outlive main().
  static SeriesCache* const cache = [] {
    const RequestBudget::Scope of_the_node(nullptr);
    return new SeriesCache;
  }();
  return *cache;
}

void SeriesCache::reset(std::size_t bytes_max) {
  const std::lock_guard lock(mutex_);
  bytes_max_ = std::min(bytes_max, kGatewayBytes);
  block_.reset();
}

std::size_t SeriesCache::bytes() const {
  const std::lock_guard lock(mutex_);
  return block_ != nullptr ? block_->bytes() : 0;
}

std::shared_ptr<SeriesCache::Block> SeriesCache::block_with_room(std::size_t bytes) {
  if (block_ != nullptr && block_->has_room(bytes)) return block_;
  if (bytes_max_ == 0) return nullptr;
  const RequestBudget::Scope of_the_node(nullptr);
  const std::size_t wanted = block_ != nullptr ? 4 * block_->bytes() : kFirstBlockBytes;
  block_.reset();
  block_ = std::make_shared<Block>(std::min(wanted, bytes_max_), ++blocks_);
  return block_->has_room(bytes) ? block_ : nullptr;
}

void SeriesCache::Reader::hold(std::shared_ptr<Block> block) {
  block_ = std::move(block);
  if (block_ != nullptr && std::exchange(block_number_, block_->number()) != block_->number())
    predicted_ = 0;
}

const SeriesCache::Series* SeriesCache::Reader::find(std::string_view line,
                                                     std::string_view database) {
  if (line.starts_with(' ')) return nullptr;
  if (block_ == nullptr) {
    SeriesCache& cache = shared();
    const std::lock_guard lock(cache.mutex_);
    hold(cache.block_with_room(0));
    if (block_ == nullptr) return nullptr;
  }
  std::uint32_t offset = 0;
  if (in_order_ && block_->has_record_at(predicted_)) {
    const CacheRecord& next = block_->at(predicted_);
    if (next.head_size < line.size() && line[next.head_size] == ' ' &&
        next.matches(line.substr(0, next.head_size), database))
      offset = predicted_;
  }
  if (offset == 0) {
    const std::size_t head_size = head_size_of(line);
    if (head_size == std::string_view::npos || head_size + database.size() > kHeadBytesMax)
      return nullptr;
    const std::string_view head = line.substr(0, head_size);
    const std::uint64_t hash = xxh64(as_bytes(head), database.empty() ? 0 : name_hash(database));
    offset = block_->find(hash, head, database);
    if (offset == 0) offset = learn(line, head_size, database, hash);
    if (offset == 0) return nullptr;
  }
  const CacheRecord& record = block_->at(offset);
  in_order_ = std::exchange(predicted_, offset + record.bytes()) == offset;
  series_ = {record.head_size, record.key, std::uint64_t{block_number_} << 32 | record.names,
             record.sizes(), record.text()};
  return &series_;
}

std::string_view SeriesCache::Reader::names() const {
  return block_->at(static_cast<std::uint32_t>(series_.names_id)).head().substr(1);
}

// Returns the offset of the new record in block_, or 0.
std::uint32_t SeriesCache::Reader::learn(std::string_view line, std::size_t head_size,
                                         std::string_view database, std::uint64_t hash) {
  const std::string_view head = line.substr(0, head_size);
  if (head.contains('\n') || !formats::parse_series(head, database, reading_)) return 0;
  names_.assign(1, ' ').append(reading_.stream).push_back('\n');
  text_.clear();
  sizes_.clear();
  std::uint64_t key = 0;
  for (const formats::NamedValue& tag : reading_.values) {
    names_.append(tag.field.name).push_back('\n');
    text_.append(tag.text);
    sizes_.push_back(static_cast<std::uint16_t>(tag.text.size()));
    key += tag_key(name_hash(tag.field.name), tag.text);
  }
  const CacheRecord list{.head_size = static_cast<std::uint16_t>(names_.size())};
  CacheRecord series{.key = key,
                     .tags = static_cast<std::uint16_t>(sizes_.size()),
                     .head_size = static_cast<std::uint16_t>(head_size),
                     .text_size = static_cast<std::uint16_t>(text_.size()),
                     .database_size = static_cast<std::uint16_t>(database.size())};
  const std::uint64_t list_hash = name_hash(names_);

  SeriesCache& cache = shared();
  const std::lock_guard lock(cache.mutex_);
  const std::size_t bytes = list.bytes() + series.bytes();
  if (block_ != cache.block_ || !block_->has_room(bytes)) {
    release();
    hold(cache.block_with_room(bytes));
    if (block_ == nullptr) return 0;
  }
  series.names = block_->find(list_hash, names_, {});
  if (series.names == 0) series.names = block_->add(list_hash, list, {}, names_, {});
  return block_->add(hash, series, sizes_, head, text_);
}

}  // namespace dunlin::ingest
