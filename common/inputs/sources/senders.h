#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "common/ingest/streams.h"
#include "common/inputs/input.h"
#include "common/inputs/sources/value_range.h"

namespace dunlin::inputs {

// Returns the MAC address of an IPv4 address on a local link, or "" if the kernel knows none.
std::string mac_address_of(const std::string& address);

// Tells the senders to one port apart, and follows each to a new address. The first sender of a
// field keeps the plain series, and others get the tag `sender`. docs/reference/configuration.md,
// "Sources", has the rules. For one thread.
class Senders {
 public:
  using FindMac = std::function<std::string(const std::string& address)>;
  // Reads what an earlier run of the input has saved.
  explicit Senders(const InputSink::Home& home, FindMac find_mac = mac_address_of);
  ~Senders() { save(); }
  Senders(const Senders&) = delete;
  Senders& operator=(const Senders&) = delete;

  // Returns the result of `add`, which adds one message from the IP address `from` to `streams`.
  // Gives its readings the tag if they need it, and replaces the streams' keep_if() for that.
  // Messages to different paths have different senders.
  Result<void> separate(SelfDefiningStreams& streams, const std::string& from, UtcMicros arrival,
                        const std::function<Result<void>()>& add, const std::string& path = "");

 private:
  struct Sender {
    std::string address, mac, tag;
    std::uint64_t path = 0;         // a hash
    std::string former = {};        // its previous address, for a day after a move
    UtcMicros first = 0, last = 0;  // the messages from its present address
    std::int64_t pause = 0;         // its usual one, or 0 before the second message
    std::int64_t messages = 0;
    std::map<std::uint64_t, ValueRange> fields = {};  // by a hash of the name; all 0 unless numbers

    bool is_due(UtcMicros now) const;
    bool shares_field(const Sender& other) const;
    bool resembles(const Sender& other) const;
    void note(const Reading& reading, UtcMicros now);
  };
  using List = std::vector<Sender>;

  void save();
  void add_tag(Reading& reading, const std::string& address, const std::string& path,
               UtcMicros arrival);
  std::size_t find_or_add(List& list, const std::string& address, std::uint64_t path,
                          UtcMicros now);
  static Sender* predecessor(List& list, const Sender& newcomer, UtcMicros now);
  static std::string free_tag(const List& list, const std::string& wanted);

  const std::string path_;
  const bool joins_;
  const FindMac find_mac_;
  std::map<std::string, List> streams_;  // each list has the oldest sender first
  std::size_t count_ = 0;
  bool changed_ = false;
};

}  // namespace dunlin::inputs
