#include "common/node/group/link.h"

namespace dunlin::group {

namespace {

constexpr Duration kHandshakeMax = std::chrono::seconds(10);
constexpr Duration kPingAfter = std::chrono::seconds(10);
constexpr Duration kSilenceMax = std::chrono::seconds(25);
constexpr std::size_t kQueueBytesMax = 4 << 20;
constexpr std::size_t kRecordBytes = 16 * 1024;
constexpr int kRecordsAtOnce = 16;  // then the other links get their turn

}  // namespace

Link::Link(FileDescriptor socket, SecureSocket::Side side, const Key& key, Instant now)
    : socket_(std::move(socket), side, key), heard_at_(now), sent_at_(now) {}

void Link::send(Encoded frame, Queue queue) {
  Frames& waiting = queues_[static_cast<int>(queue)];
  if (waiting.bytes >= kQueueBytesMax) return;
  waiting.bytes += frame->size();
  waiting.frames.push_back(std::move(frame));
}

Result<std::vector<Frame>> Link::receive(Instant now) {
  std::vector<Frame> frames;
  DUNLIN_ASSIGN(secure_, socket_.shake_hands());
  if (!secure_) return frames;
  const std::uint64_t before = socket_.received();
  for (int n = 0; n < kRecordsAtOnce; ++n) {
    const Result<bool> more = socket_.read(incoming_);
    // A peer that stops sends its last frames right before the end of the stream.
    if (!more.ok()) failure_ = more.error();
    if (!more.ok() || !*more) break;
  }
  // A part of a record counts, because a slow network may need long for a whole one.
  if (socket_.received() > before) heard_at_ = now;
  ByteView rest = incoming_;
  while (true) {
    DUNLIN_ASSIGN(std::optional<Frame> frame, take_frame(rest));
    if (!frame) break;
    frames.push_back(*std::move(frame));
  }
  if (!frames.empty()) incoming_ = Bytes(rest.begin(), rest.end());
  return frames;
}

// Small frames share a record, which saves its overhead and a packet.
void Link::fill_record() {
  for (Frames& waiting : queues_) {
    for (; !waiting.frames.empty() && outgoing_.size() < kRecordBytes; waiting.frames.pop_front()) {
      const Bytes& frame = *waiting.frames.front();
      outgoing_.insert(outgoing_.end(), frame.begin(), frame.end());
      waiting.bytes -= frame.size();
    }
  }
}

Result<void> Link::flush(Instant now) {
  if (failure_) return *failure_;
  if (now >= heard_at_ + (secure_ ? kSilenceMax : kHandshakeMax))
    return {Errc::timeout, "it does not answer"};
  if (!secure_) return {};
  if (is_idle() && now >= sent_at_ + kPingAfter) send({Frame::Kind::ping});
  while (!is_idle()) {
    if (outgoing_.empty()) fill_record();
    DUNLIN_ASSIGN(const std::size_t sent, socket_.write(outgoing_));
    if (sent == 0) break;
    sent_at_ = now;
    outgoing_ = Bytes(outgoing_.begin() + static_cast<std::ptrdiff_t>(sent), outgoing_.end());
  }
  return {};
}

Instant Link::next_deadline() const {
  if (!secure_) return heard_at_ + kHandshakeMax;
  const Instant silent_at = heard_at_ + kSilenceMax;
  return is_idle() ? std::min(silent_at, sent_at_ + kPingAfter) : silent_at;
}

bool Link::is_idle() const {
  return outgoing_.empty() && queued_bytes(Queue::live) == 0 && queued_bytes(Queue::bulk) == 0;
}

}  // namespace dunlin::group
