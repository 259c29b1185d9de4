#pragma once

#include <deque>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/inputs/input.h"
#include "common/storage/logs/mapped_records.h"

namespace dunlin::inputs {

// Makes each message of QoS 1 count once, although the process may end at any moment. Paho
// acknowledges a message as soon as its callback returns. So a mapped file keeps the message until
// the log has its readings. The file also names the last messages, which the broker repeats if it
// has missed their acknowledgements. Without room on the disk, it keeps nothing. Thread-safe.
class Inbox {
 public:
  struct Message {
    std::uint64_t number = 0;
    std::string topic, payload;
    Stamp stamp;
    bool delayed = false;  // it may be much older than `stamp`
  };

  // Reads the file, if an earlier run has left one. Errors: those of storage::MappedRecords.
  Result<std::vector<Message>> open(std::string path);
  // Deletes the file if no message waits in it.
  void close();

  // Returns whether add() had this message. Ask only if the broker has marked it as a repetition.
  bool knows(std::uint16_t packet, std::string_view topic, ByteView payload);
  // Keeps a message, and returns its number. Returns 0 before open().
  std::uint64_t add(std::uint16_t packet, std::string_view topic, ByteView payload, Stamp stamp,
                    bool delayed = false);
  // Forgets the messages whose readings the log has taken.
  void remove(const std::vector<std::uint64_t>& numbers);

 private:
  struct Receipt {
    std::uint64_t key = 0;  // the packet's id, and a hash of its message
    Instant at;
  };
  storage::MappedRecords* open_file();  // null if it fails
  void compact(storage::MappedRecords& file);

  std::mutex mutex_;
  std::string path_;
  std::optional<storage::MappedRecords> file_;
  std::size_t compacted_bytes_ = 0;
  std::uint64_t last_number_ = 0;
  std::set<std::uint64_t> waiting_;
  std::deque<Receipt> receipts_;  // oldest first
};

}  // namespace dunlin::inputs
