#pragma once

#include <map>
#include <optional>

#include "common/core/replication/context.h"

namespace dunlin::replication {

// Answers peers' requests for missing entries with stored segments, newest first. A peer's new
// request replaces its previous one.
//
// A node's metadata log goes first, because its other logs cannot be read without it. Entries that
// this node will soon delete for lack of space get a quarter of the bytes sent.
class Responder {
 public:
  // `bytes_per_second` limits the rate of all answers together; 0 = no limit.
  explicit Responder(Context& context, std::uint64_t bytes_per_second = 0)
      : c_(context), bytes_per_second_(bytes_per_second) {}

  Result<void> on_fetch(const Moment& now, const NodeId& requester, const Fetch& fetch);
  // Handles the result of a storage read. Returns false if this object did not request the read.
  bool on_read_finished(const Moment& now, const ReadFinished& finished);
  void on_link_down() { requests_.clear(); }
  // Ends the running request of a peer. The peer asks again for what it still lacks.
  void cancel(const NodeId& requester) { requests_.erase(requester); }
  std::vector<NodeId> requesters() const;
  void on_deadline();
  bool busy() const;  // a request is running

 private:
  static constexpr std::size_t kRequestsMax = 64;
  static constexpr std::uint64_t kCreditMax = 4 * 1024 * 1024;
  static constexpr Duration kForgetAfter = std::chrono::seconds(60);

  struct Request {
    std::uint64_t id = 0;
    std::uint64_t credit = 0;
    std::vector<Fetch::Want> wants;  // entries still to send, in sending order
    std::optional<Token> reading;
    LogId log;  // the log that is being read
    Interval asked;
    bool oldest = false;  // this read fetches old entries that will soon be deleted
    // We send the newest entries first, but old entries that will soon be deleted get a share.
    // This is their remaining budget in bytes. It grows as we send new entries.
    std::int64_t owed = 0;
    Instant heard_at;
    Backlog backlog = {};              // of the latest log whose answer takes several messages
    std::optional<Token> dating = {};  // the read of its oldest entry
  };

  void serve(const NodeId& requester, Request& request);
  // Returns the requested entries of the log that is being read.
  static IntervalSet& wanted_of(Request& request);
  std::optional<Interval> share_of_oldest(Request& request);
  void answer(const Moment& now, const NodeId& requester, Request& request,
              const std::vector<StoredSegment>& stored);
  void read_oldest(Request& request);
  void send_backlog(const NodeId& requester, Backlog backlog, const ReadFinished& finished);
  void send_empty(const NodeId& requester, std::uint64_t request, bool done);

  Context& c_;
  const std::uint64_t bytes_per_second_;
  std::map<NodeId, Request> requests_;
};

}  // namespace dunlin::replication
