#pragma once

#include <map>
#include <mutex>
#include <string>
#include <vector>

#include "common/base/problems/problem.h"
#include "common/http/host.h"

namespace dunlin::api {

// The reasons for refusing a writer that http/message.h lacks.
inline constexpr const char* kLacksRight = "lacks_right";
inline constexpr const char* kBadRequest = "bad_request";
inline constexpr const char* kRemoteWrite = "remote_write";
inline constexpr const char* kMayRetry = "may_retry";  // the writer has got a 503

// A program that writes readings, or tries to.
struct WritingClient {
  explicit WritingClient(const http::Request& request);
  // Returns a text such as `192.168.1.7 ("Telegraf/1.30")`.
  std::string text() const;

  std::string address;  // as text
  std::string program;  // the quoted User-Agent, or ""
  bool sent_request;    // false if the connection has failed before any request
  auto operator<=>(const WritingClient&) const = default;
};

// Remembers a few clients that write readings, so that the guard can name those that the node
// refuses or is about to refuse (docs/reference/http.md, "Refused writers"). Thread-safe.
class RecentWriters {
 public:
  // A further client evicts another one. Connections without a request go first, then the clients
  // of the address that has most, and problems last. The evicted writers count together as one
  // more.
  static constexpr std::size_t kClientsMax = 8;

  struct Refusal {
    std::string reason = {};  // selects the advice
    std::string why = {};     // must not contain a secret
  };
  void add(const WritingClient& writer, const Refusal& refusal, UtcMicros now);
  // Ends the refusals of a writer, and those of its address that had no request. If a refusal has
  // come back after such an end, the address has two programs, and the refusal stays.
  void note_success(const WritingClient& writer);
  // Forgets that an address has refused our certificate. A browser does so before each connection.
  void note_browser(const WritingClient& browser);
  std::vector<std::string> names_since(UtcMicros time) const;
  // Describes each client of the last hour as refused. Only one that keeps trying is a problem.
  std::vector<Problem> problems(UtcMicros now) const;

 private:
  struct Client {
    Recurrence writes;  // its times count from 1970
    Refusal refusal = {};
    int rounds = 0;  // counts attempts in quick succession as one
    UtcMicros round_began = 0;
    bool ended = false, came_back = false;
  };
  using Clients = std::map<WritingClient, Client>;
  static bool is_shown(const Clients::value_type& client, UtcMicros now);
  static bool is_problem(const Clients::value_type& client, UtcMicros now);
  void evict_one(UtcMicros now);

  mutable std::mutex mutex_;
  Clients clients_;
  Recurrence evictions_;  // of writers that were shown
  std::string last_evicted_;
};

}  // namespace dunlin::api
