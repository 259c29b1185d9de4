#pragma once

#include <map>
#include <optional>

#include "common/replication/context.h"

namespace dunlin::replication {

// Answers Fetch requests with stored segments, newest first. A peer's new request replaces its
// previous one. Track 0 is sent first, because the other tracks depend on it. If this node is about
// to drop its oldest entries for lack of space, they get a quarter of the bytes sent.
class Responder {
 public:
  explicit Responder(Context& context) : c_(context) {}

  Result<void> on_fetch(const Moment& now, const NodeId& requester, const Fetch& fetch);
  // Handles the result of a storage read. Returns false if this object did not request the read.
  bool on_read_finished(const Moment& now, const ReadFinished& finished);
  void on_link_down() { requests_.clear(); }

 private:
  static constexpr std::size_t kRequestsMax = 64;
  static constexpr std::uint64_t kCreditMax = 4 * 1024 * 1024;
  static constexpr Duration kForgetAfter = std::chrono::seconds(60);

  struct Request {
    std::uint64_t id = 0;
    std::uint64_t credit = 0;
    std::vector<Fetch::Want> wants;  // not sent yet, in the order of service
    std::optional<Token> reading;
    LogId log;  // of the read under way
    Interval asked;
    bool oldest = false;    // this read is for the share of the oldest
    std::int64_t owed = 0;  // bytes that the oldest entries may still get
    Instant heard_at;
  };

  void serve(const NodeId& requester, Request& request);
  static IntervalSet& wanted_of(Request& request);  // for the log of the read under way
  std::optional<Interval> share_of_oldest(Request& request);
  void answer(const NodeId& requester, Request& request, const std::vector<StoredSegment>& found);

  Context& c_;
  std::map<NodeId, Request> requests_;
};

}  // namespace dunlin::replication
