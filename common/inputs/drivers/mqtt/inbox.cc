#include "common/inputs/drivers/mqtt/inbox.h"

#include <unistd.h>

#include <algorithm>
#include <map>

#include "common/base/time/wall_clock.h"
#include "common/core/codec/checksum.h"
#include "common/core/codec/varint.h"

namespace dunlin::inputs {

namespace {

// The first byte of a record (docs/reference/log_format.md, "The journal").
constexpr std::uint8_t kInboxMessage = 1, kInboxRemoved = 2, kInboxReceipts = 3;
constexpr std::uint64_t kInboxProvisional = 1, kInboxDelayed = 2;  // the flags of a message
constexpr std::size_t kInboxBytesMax = 16 << 20;  // twice a full mailbox, and the held messages
constexpr std::size_t kInboxSlackBytes = 1024;
// A broker reads acknowledgements late only in a burst, and has at most 30,000 messages in flight.
constexpr std::size_t kReceiptsMin = 32, kReceiptsMax = 30'000;
constexpr Duration kReceiptAge = std::chrono::seconds(2);

std::uint64_t receipt_key(std::uint16_t packet, std::string_view topic, ByteView payload) {
  return (xxh64(payload, xxh64(as_bytes(topic))) & 0xffffffff) << 16 | packet;
}

// Returns the message of a record, and sets the key of its receipt.
Result<Inbox::Message> read_inbox_message(PayloadReader& in, std::uint64_t& key) {
  Inbox::Message out;
  DUNLIN_ASSIGN(out.number, in.varint());
  DUNLIN_ASSIGN(key, in.varint());
  DUNLIN_ASSIGN(const std::uint64_t time, in.varint());
  DUNLIN_ASSIGN(const std::uint8_t flags, in.byte());
  DUNLIN_ASSIGN(const std::uint64_t topic_bytes, in.varint());
  DUNLIN_ASSIGN(const ByteView topic, in.bytes(topic_bytes));
  out.topic = as_text(topic);
  out.payload = as_text(in.rest());
  out.stamp = {unzigzag(time), (flags & kInboxProvisional) != 0};
  out.delayed = (flags & kInboxDelayed) != 0;
  return out;
}

}  // namespace

Result<std::vector<Inbox::Message>> Inbox::open(std::string path) {
  const std::lock_guard lock(mutex_);
  path_ = std::move(path);
  std::vector<Message> left;
  if (::access(path_.c_str(), F_OK) != 0) return left;
  DUNLIN_ASSIGN(auto file, storage::MappedRecords::open(path_, kInboxBytesMax));
  file_.emplace(std::move(file));
  std::map<std::uint64_t, Message> kept;
  for (const ByteView record : file_->records()) {
    PayloadReader in(record.subspan(1));
    if (record.front() == kInboxMessage) {
      Receipt& receipt = receipts_.emplace_back(Receipt{0, steady_now()});
      DUNLIN_ASSIGN(Message message, read_inbox_message(in, receipt.key));
      last_number_ = std::max(last_number_, message.number);
      kept[message.number] = std::move(message);
      continue;
    }
    if (record.front() == kInboxReceipts) receipts_.clear();  // it has those of all before it
    while (!in.at_end()) {
      DUNLIN_ASSIGN(const std::uint64_t value, in.varint());
      if (record.front() == kInboxRemoved) kept.erase(value);
      if (record.front() == kInboxReceipts) receipts_.push_back({value, steady_now()});
    }
  }
  for (auto& [number, message] : kept) {
    waiting_.insert(number);
    left.push_back(std::move(message));
  }
  return left;
}

void Inbox::close() {
  const std::lock_guard lock(mutex_);
  if (file_ && waiting_.empty()) ::unlink(path_.c_str());
  file_.reset();
  path_.clear();
  waiting_.clear();
  receipts_.clear();
}

storage::MappedRecords* Inbox::open_file() {
  if (file_) return &*file_;
  Result<storage::MappedRecords> opened = storage::MappedRecords::open(path_, kInboxBytesMax);
  if (opened.ok()) file_.emplace(*std::move(opened));
  return file_ ? &*file_ : nullptr;
}

bool Inbox::knows(std::uint16_t packet, std::string_view topic, ByteView payload) {
  const std::uint64_t key = receipt_key(packet, topic, payload);
  const std::lock_guard lock(mutex_);
  const auto found = std::ranges::find(receipts_, key, &Receipt::key);
  if (found == receipts_.end()) return false;
  // The broker may miss this acknowledgement, too. It repeats in order, so older receipts are done.
  receipts_.erase(receipts_.begin(), found + 1);
  receipts_.push_back({key, steady_now()});
  return true;
}

std::uint64_t Inbox::add(std::uint16_t packet, std::string_view topic, ByteView payload,
                         Stamp stamp, bool delayed) {
  const Receipt receipt{receipt_key(packet, topic, payload), steady_now()};
  const std::lock_guard lock(mutex_);
  if (path_.empty()) return 0;
  receipts_.push_back(receipt);
  while (receipts_.size() > kReceiptsMax ||
         (receipts_.size() > kReceiptsMin && receipts_.front().at + kReceiptAge < receipt.at))
    receipts_.pop_front();

  const std::uint64_t flags =
      (stamp.provisional ? kInboxProvisional : 0) | (delayed ? kInboxDelayed : 0);
  Bytes record{kInboxMessage};
  for (const std::uint64_t each :
       {++last_number_, receipt.key, zigzag(stamp.time_us), flags, std::uint64_t{topic.size()}})
    append_varint(record, each);
  record.insert(record.end(), topic.begin(), topic.end());
  record.insert(record.end(), payload.begin(), payload.end());
  storage::MappedRecords* const file = open_file();
  if (file != nullptr && file->append(record)) waiting_.insert(last_number_);
  return last_number_;
}

void Inbox::remove(const std::vector<std::uint64_t>& numbers) {
  const std::lock_guard lock(mutex_);
  Bytes record{kInboxRemoved};
  for (const std::uint64_t number : numbers) {
    if (waiting_.erase(number) > 0) append_varint(record, number);
  }
  if (!file_ || record.size() == 1) return;
  if (!file_->append(record) || file_->used_bytes() > 2 * compacted_bytes_ + kInboxSlackBytes)
    compact(*file_);
}

void Inbox::compact(storage::MappedRecords& file) {
  std::vector<ByteView> kept = file.records();
  std::erase_if(kept, [&](ByteView record) {
    PayloadReader in(record.subspan(1));
    return record.front() != kInboxMessage || !waiting_.contains(in.varint().value_or(0));
  });
  Bytes receipts{kInboxReceipts};
  for (const Receipt& receipt : receipts_) append_varint(receipts, receipt.key);
  kept.emplace_back(receipts);
  if (file.replace(kept)) compacted_bytes_ = file.used_bytes();
}

}  // namespace dunlin::inputs
