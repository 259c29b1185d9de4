#pragma once

#include <chrono>
#include <condition_variable>
#include <functional>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>

#include "common/base/os/spool.h"
#include "common/http/message.h"

namespace dunlin::http {

// Carries a response from a thread that computes it to the server (Response::deferred), so that the
// handler can return at once. Thread-safe.
//
// The producer calls begin(), then write() for each part but the last, and then end(). If it never
// calls write(), the response has a Content-Length. Otherwise the server sends the body in chunks,
// and this object buffers one of them. The producer may call fail() at any time before end().
//
// Parts for which the client is not ready go into a Spool, and end() and fail() wait until it has
// taken them. So a producer releases its snapshot of the database before it calls these.
class Deferred {
 public:
  struct Limits {
    Spool::Options spool = {};
    // Even a client that keeps reading loses its answer this long after the first write().
    std::chrono::milliseconds time_max = std::chrono::minutes(10);
  };
  // The producer may call it before write().
  void set_limits(Limits limits) { limits_ = std::move(limits); }

  // Sets the status and the headers. The body of `head` must be empty.
  void begin(Response head);
  // Sends a part of the body, and waits if the spool does. Returns `closed` if the client has left
  // or `stop` is requested, `timeout`, and the errors of RequestBudget::check().
  Result<void> write(std::string part, const std::stop_token& stop);
  void end(std::string part);
  // Sends an error response. After write() the status cannot change. The body then goes on with
  // `rest`, ends with the error's body on a line of its own, and the server breaks the connection
  // in a way that HTTP clients report as an error.
  void fail(Response error, const std::string& rest = {});
  // Sends a whole response, in place of all the functions above. Never blocks.
  void answer(Response whole);
  // Returns a token that signals when the client has left, or the server has dropped it.
  std::stop_token cancelled() const { return cancelled_.get_token(); }

  // The server calls the remaining functions.
  struct Output {
    enum class End { not_yet, whole_response, complete, broken };
    std::optional<Response> head;
    std::string body;
    End end = End::not_yet;
  };
  // Sets a function that must not block. The producer calls it after it has added output.
  void attach(std::function<void()> wake);
  // Makes answer() call `send`, which must not block, and which returns whether the server may go
  // on sleeping. Returns false, and does nothing, if there is output already.
  using Send = std::function<bool(const Response&)>;
  bool lend(Send send);
  void take_back();  // `send` does not run after this call
  bool has_output() const;
  Output take();
  // Cancels the producer. The functions of attach() and lend() do not run after this call.
  void detach();

 private:
  void announce();
  Result<void> offer(std::string& part, std::chrono::milliseconds wait);
  Result<void> close_spool();

  // Only the producer uses these members.
  Limits limits_;
  std::optional<Spool> spool_;  // from the first write() on
  std::stop_token stop_;
  std::chrono::steady_clock::time_point deadline_;

  mutable std::mutex mutex_;
  std::condition_variable_any taken_;
  std::stop_source cancelled_;
  std::function<void()> wake_;
  Send send_;
  Output output_;
  bool has_output_ = false;
  bool streams_ = false;  // the producer has called write()
};

}  // namespace dunlin::http
