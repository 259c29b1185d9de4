#pragma once

#include <poll.h>

#include <chrono>
#include <string>

#include "common/base/request_budget.h"
#include "common/base/time/time.h"
#include "common/http/client_address.h"
#include "common/http/connection.h"
#include "common/http/deferred.h"
#include "common/http/request_reader.h"
#include "common/http/router.h"
#include "common/http/server.h"

namespace dunlin::http {

// Handles the requests of one client, one after another. Never blocks: a slow client costs memory,
// not a thread. Each phase has one deadline, which a trickle of bytes does not extend. For one
// thread at a time.
class Exchange {
 public:
  enum class Next {
    client,   // call advance() when poll() reports events(), or at deadline()
    handler,  // call handle() on a thread that may block, then advance()
    over,     // destroy the exchange
  };

  // `options` must outlive the exchange. Other threads call `wake` when has_output() becomes true.
  Exchange(FileDescriptor fd, std::string address, const ServerOptions& options,
           std::function<void()> wake);
  ~Exchange() { drop_deferred(); }

  // Reads and writes what is possible without blocking.
  Next advance();
  // Runs the access check (guard) once the request's headers have arrived, and the route's handler
  // once the body has. For a streaming response, repeats the access check and fetches the next
  // part.
  void handle(const Router& router);

  // Answers with 503 in place of handle(), or of a stream that has not begun.
  void refuse(const std::string& thing);
  // Returns whether the request has lost its credential, so that the server should call advance().
  bool revoked() const { return admitted_ && request().budget && request().budget->revoked(); }
  const Request& request() const { return reader_.request(); }

  // Returns whether the client has its answer, and has not begun another request.
  bool is_idle() const { return answered_ && phase_ == Phase::request && !begun_; }
  bool has_stream() const { return more_ != nullptr && !skips_tls(); }  // a download is none
  // Returns whether a streaming response is waiting for its next part.
  bool streams() const { return phase_ == Phase::stream; }
  // Signals that a streaming response may have more data to send.
  void wake_stream() { awake_ = true; }
  // Returns whether a deferred response has output, so that the server should call advance().
  bool has_output() const { return phase_ == Phase::deferred && deferred_->has_output(); }

  // Returns whether an upload waits for a deferred response, whose output will call `wake`.
  bool awaits_commit() const { return uploaded_ && phase_ == Phase::deferred && !has_output(); }

  int fd() const { return connection_.fd(); }
  short events() const { return lent_ ? short{POLLIN} : connection_.events(); }
  Instant deadline() const { return deadline_; }
  Instant since() const { return since_; }  // start of the current phase
  // Returns the client of the latest request, or else the address. handle() does not change it.
  const std::string& client() const { return client_; }
  // Returns the number of bytes buffered for the current request and response.
  std::size_t held() const;

 private:
  enum class Phase { proxy_header, handshake, request, answer, stream, deferred, farewell };

  void enter(Phase phase, std::chrono::milliseconds timeout);
  void await_client();
  void await_request();
  void refuse_unreadable(const Response& response);
  void report_no_handshake(const Error& why);
  void refuse_protocol(const Error& why);
  // Gives the request the address of its client.
  void locate();
  void identify();
  Next end_revoked();
  void admit(const Router& router);
  void pass_piece();
  void answer(Response response, bool last);
  void send(std::string output);
  void drop_deferred();
  bool lend_socket();
  void take_socket_back();
  void continue_stream();
  void say_farewell();
  Next on_timeout();
  // Each function advances one phase of the exchange. Returns nullopt when the next phase begins.
  std::optional<Next> read_proxy_header();
  std::optional<Next> shake_hands();
  std::optional<Next> read_request();
  std::optional<Next> write_answer();
  std::optional<Next> await_deferred();
  Next await_part();
  // Returns whether the client of a deferred response has closed its connection.
  bool client_left();

  bool skips_tls() const { return options_.tls != nullptr && !connection_.has_tls(); }
  bool is_stranger() const {
    return options_.tls != nullptr && certificate_.empty() && !request().authenticated;
  }
  std::chrono::milliseconds timeout_for_peer(std::chrono::milliseconds of_members) const;
  std::size_t body_bytes_max() const;

  const ServerOptions& options_;
  const std::function<void()> wake_;
  Connection connection_;
  const std::string address_;  // the peer's IP address, from address_of_peer()
  const decltype(Request::client_user) user_;
  const decltype(Request::loopback_user) loopback_user_;
  ProxyHeader proxy_header_;
  std::string client_ = address_;
  Bytes certificate_;  // the client's certificate as DER; empty if it has none
  Phase phase_ = Phase::request;
  Instant since_, deadline_;
  std::string input_;  // unparsed input
  RequestReader reader_;
  bool answered_ = false;              // the connection has served a request
  bool begun_ = false;                 // the first byte of the request has arrived
  bool admitted_ = false;              // the request has passed the access check
  bool whole_ = false;                 // the request is complete
  decltype(Response::upload) upload_;  // set while a handler receives the body in pieces
  std::string output_;
  std::size_t written_ = 0;  // bytes of `output_` already sent
  bool last_ = false;        // the connection ends after this answer
  // Supplies the next part of a streaming response; see Response::more.
  std::function<std::optional<std::string>(bool idle)> more_;
  bool awake_ = false;                  // the streaming response may have a new part to send
  std::shared_ptr<Deferred> deferred_;  // set until we have taken all output of a deferred response
  bool head_sent_ = false;              // we have begun to send the deferred response
  bool probed_ = false;                 // client_left() has sent the beginning of the status line
  bool resets_ = false;                 // closing the socket resets the connection
  bool uploaded_ = false;
  bool may_lend_ = false, lent_ = false;  // the socket, to the producer of a deferred response
  // The producer sets this while it has the socket.
  struct SentAside {
    Instant at;
    std::string rest;  // what the socket did not take
  };
  std::optional<SentAside> sent_aside_;
  bool broken_ = false;  // the body is incomplete
};

}  // namespace dunlin::http
