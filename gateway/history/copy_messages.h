#pragma once

#include <variant>

#include "common/core/log/signer.h"
#include "common/security/certificate.h"
#include "common/storage/history/history_records.h"

// The messages by which gateways copy history (docs/reference/wire_format.md, "History").
namespace dunlin::gateway::history {

inline constexpr std::size_t kCopyPageBytes = 96 * 1024;

struct ListLogs {
  std::int64_t after = 0;  // LogList::next of the previous page
};

struct LogList {
  struct Item {
    LogId log = {};
    IntervalSet held = {};     // in signed segments
    IntervalSet covered = {};  // in history
    IntervalSet missing = {};  // the sender only knows that they exist
    TimeSpan times = {};       // of all these entries
  };
  std::int64_t next = 0;  // 0 on the last page
  std::vector<Item> logs = {};
};

// A place among the sender's records. Only the sender interprets the numbers after `stage`.
struct CopyCursor {
  static constexpr std::int64_t kRanges = 0, kChunks = 1, kGaps = 2, kEnd = 3;
  std::int64_t stage = kRanges;
  std::int64_t series = 0, after = 0;
  std::int64_t newest = 0;  // the greatest id of a chunk when the copy began
  auto operator<=>(const CopyCursor&) const = default;
};

struct FetchRecords {
  LogId log = {};
  IntervalSet entries = {};
  std::string stream = {}, tags = {};  // empty: any
  TimeSpan times = kAllTimes;
  CopyCursor cursor = {};
};

struct RecordPage {
  struct Range {
    storage::EntryRange range = {};  // `arrived` is its age
    storage::EntryClocks clocks = {};
  };
  struct Chunk {
    storage::ChunkRecord record = {};
    bool rewritten = false;  // it may repeat readings of earlier pages
    // A rollup counts all that the sender's log had of its series within its times and entries.
    bool exhaustive = false;
  };
  std::uint64_t generation = 0;  // if it changes, the earlier cursors are void
  IntervalSet covered = {};
  TimeSpan times = {};  // of the fetched entries; only in the answer to the stage kEnd
  CopyCursor next = {};
  std::vector<Range> ranges = {};
  std::vector<Chunk> chunks = {};
  std::vector<storage::Gap> gaps = {};
};

struct CopyMessage {
  std::uint64_t request = 0;  // an answer repeats it
  std::variant<ListLogs, LogList, FetchRecords, RecordPage> body = {};
};

Bytes encode_copy_message(CopyMessage message);
Result<CopyMessage> decode_copy_message(ByteView bytes);  // takes any input

// An encoded message from a peer, or for it.
struct PeerMessage {
  NodeId peer;
  Bytes body;
  bool manages = false;  // the peer that sent it may send history
};

// `certificate` is empty in an open fleet.
Result<Bytes> sign_copy_message(const PeerMessage& message, Signer& signer, ByteView certificate);
struct CopyRecipient {
  NodeId self;
  const security::Certificate* authority;  // null in an open fleet, which trusts every sender
  Verifier& verifier;
};
// Returns an error unless `sender` is a gateway of the fleet and has signed the message for the
// recipient. The caller must check revocations.
Result<PeerMessage> verify_copy_message(ByteView bytes, const NodeId& sender,
                                        const CopyRecipient& recipient);

}  // namespace dunlin::gateway::history
