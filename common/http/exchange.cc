#include "common/http/exchange.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

#include "common/base/os/local_user.h"
#include "common/base/time/wall_clock.h"
#include "common/http/loopback_user.h"
#include "common/http/poller_mark.h"

namespace dunlin::http {

namespace {

using std::chrono::milliseconds;

// Limits for TLS clients without credentials.
constexpr std::size_t kStrangersBodyBytesMax = 16 << 10;
constexpr milliseconds kStrangerTimeout{2'000};
// Closing a socket with unread input resets the connection, and the reset may overtake the answer.
// So we first shut down the write side and drain the remaining input.
constexpr milliseconds kFarewell{500};
// The producer of a deferred response has its own time limits. This one only guards against bugs.
constexpr std::chrono::minutes kDeferredTimeout{15};
constexpr milliseconds kDownloadTimeout = std::chrono::minutes(2);
constexpr std::size_t kUploadPieceBytes = 100 << 10;
constexpr std::size_t kTimedOutputBytes = 64 << 10;  // each of these has `write_timeout`
constexpr int kUploadReads = 8;
constexpr std::string_view kVersion = "HTTP/1.1 ";
// InfluxDB's libraries try five times, with this pause in place of their own. So it is not shorter.
constexpr std::string_view kRetryAfterSeconds = "5";
constexpr std::string_view kTlsHandshake = "\x16\x03";  // the first bytes of a client with TLS

// How the client finds the end of a body.
enum class Framing { length, chunks, close };

void append_chunk(std::string& out, const std::string& part) {
  if (part.empty()) return;  // an empty chunk would end the body
  std::array<char, 16> digits{};
  char* const end = std::to_chars(digits.begin(), digits.end(), part.size(), 16).ptr;
  out.reserve(out.size() + part.size() + 32);
  out.append(digits.data(), end).append("\r\n").append(part).append("\r\n");
}

std::string format(const Response& response, Framing framing, bool with_body, bool last,
                   milliseconds idle_timeout) {
  const bool empty = response.status == 204;
  constexpr std::size_t kUsualHeadBytes = 256;
  std::string out;
  out.reserve(kUsualHeadBytes + (with_body ? response.body.size() : 0));
  out.append(kVersion).append(std::to_string(response.status)).append(" ");
  out += reason_phrase(response.status);
  const auto add = [&out](std::string_view name, std::string_view value) {
    out.append("\r\n").append(name).append(": ").append(value);
  };
  add("X-Content-Type-Options", "nosniff");
  add("Cache-Control", "no-store");
  if (!empty) add("Content-Type", response.content_type);
  if (!empty && framing == Framing::length)
    add("Content-Length", std::to_string(response.body.size()));
  if (framing == Framing::chunks) add("Transfer-Encoding", "chunked");
  if (response.more) add("X-Accel-Buffering", "no");  // else nginx holds events back
  if (last) add("Connection", "close");
  // Without this header, Node.js may reuse a connection just when the server closes it.
  if (!last) add("Keep-Alive", "timeout=" + std::to_string(idle_timeout.count() / 1000));
  if (response.status == 503) add("Retry-After", kRetryAfterSeconds);
  for (const auto& [name, value] : response.headers) add(name, value);
  out += "\r\n\r\n";
  if (with_body && !empty) out += response.body;
  return out;
}

}  // namespace

Exchange::Exchange(FileDescriptor fd, std::string address, const ServerOptions& options,
                   std::function<void()> wake)
    : options_(options),
      wake_(std::move(wake)),
      connection_(std::move(fd)),
      address_(std::move(address)),
      user_(user_of_peer(connection_.fd())),
      loopback_user_(loopback_user_of(connection_.fd())) {
  enter(Phase::proxy_header, options_.handshake_timeout);
  if (!options_.trusted_proxies.contains(address_)) await_client();
}

void Exchange::await_client() {
  enter(Phase::handshake, options_.handshake_timeout);
  if (options_.tls == nullptr) await_request();
}

void Exchange::enter(Phase phase, milliseconds timeout) {
  phase_ = phase;
  since_ = steady_now();
  deadline_ = since_ + timeout;
}

void Exchange::await_request() {
  // An assignment would keep the capacity of the last body while the connection is idle.
  (void)std::exchange(reader_, {});
  if (options_.lenient) reader_.be_lenient();
  begun_ = admitted_ = whole_ = head_sent_ = probed_ = false;
  input_.shrink_to_fit();
  enter(Phase::request, answered_ ? options_.idle_timeout : options_.handshake_timeout);
}

milliseconds Exchange::timeout_for_peer(milliseconds of_members) const {
  return is_stranger() ? std::min(of_members, kStrangerTimeout) : of_members;
}

std::size_t Exchange::body_bytes_max() const {
  if (upload_) return SIZE_MAX / 2;
  return is_stranger() ? std::min(options_.body_bytes_max, kStrangersBodyBytesMax)
                       : options_.body_bytes_max;
}

std::size_t Exchange::held() const {
  return input_.size() + reader_.extra_head_bytes() + reader_.request().body.size() +
         output_.size();
}

void Exchange::refuse(const std::string& thing) {
  more_ = {};
  answer(problem(request().budget->over_share(thing)), true);
}

void Exchange::refuse_unreadable(const Response& response) {
  locate();
  if (options_.on_unreadable) options_.on_unreadable(request(), response);
  answer(response, true);
}

void Exchange::report_no_handshake(const Error& why) {
  locate();
  if (options_.on_no_handshake) options_.on_no_handshake(request(), why);
}

void Exchange::refuse_protocol(const Error& why) {
  if (!options_.on_no_handshake) return refuse_unreadable(problem(why));
  report_no_handshake(why);
  answer(problem(why), true);
}

Exchange::Next Exchange::end_revoked() {
  constexpr std::size_t kShortAnswerBytes = 1024;  // such as the guard's refusal
  admitted_ = false;
  last_ = true;
  if (phase_ != Phase::request && !deferred_ && !more_ && output_.size() <= kShortAnswerBytes)
    return advance();
  if (phase_ != Phase::request && (phase_ != Phase::deferred || head_sent_)) {
    // A reset also discards what the kernel has not sent yet.
    if (phase_ == Phase::answer || phase_ == Phase::deferred) connection_.reset_on_close(true);
    return Next::over;
  }
  drop_deferred();
  answer(problem(401, "revoked", reason_phrase(401), request().budget->state().error().context),
         true);
  return advance();
}

Exchange::Next Exchange::advance() {
  if (lent_) take_socket_back();
  if (revoked()) return end_revoked();
  while (true) {
    if (steady_now() >= deadline_) return on_timeout();
    std::optional<Next> next;
    switch (phase_) {
      case Phase::proxy_header:
        next = read_proxy_header();
        break;
      case Phase::handshake:
        next = shake_hands();
        break;
      case Phase::request:
        next = read_request();
        break;
      case Phase::answer:
        next = write_answer();
        break;
      case Phase::stream:
        return await_part();
      case Phase::deferred:
        next = await_deferred();
        break;
      case Phase::farewell:
        return connection_.drain() ? Next::client : Next::over;
    }
    if (next) return *next;
  }
}

Exchange::Next Exchange::on_timeout() {
  if (phase_ == Phase::handshake)
    report_no_handshake({Errc::timeout, "the TLS handshake takes too long"});
  if (phase_ == Phase::stream) return Next::handler;
  // poll() reports room only when a third of the socket's buffer is free, which may be megabytes.
  // So only writing shows whether a slow client has taken its part.
  while (phase_ == Phase::answer) {
    const std::size_t before = written_;
    const std::optional<Next> next = write_answer();
    if (steady_now() < deadline_) return next ? *next : advance();
    if (written_ == before) return Next::over;
  }
  if (phase_ != Phase::request || !begun_) return Next::over;
  // The delay may be the network's or our own, so the client must try again.
  refuse_unreadable(
      problem(503, "request_timeout", reason_phrase(503), "the request takes too long"));
  return write_answer().value_or(Next::client);
}

std::optional<Exchange::Next> Exchange::read_proxy_header() {
  constexpr std::size_t kPieceBytes = 512;
  const std::optional<std::string> input = connection_.peek(kPieceBytes);
  if (!input) return Next::client;
  if (input->empty()) return Next::over;
  connection_.skip(proxy_header_.read(*input));
  if (proxy_header_.state() == ProxyHeader::State::incomplete) return Next::client;
  input_ = proxy_header_.false_start();
  if (proxy_header_.state() == ProxyHeader::State::invalid || (options_.tls && !input_.empty())) {
    report_no_handshake({Errc::invalid_argument, "a proxy has sent an invalid PROXY header"});
    return Next::over;
  }
  if (!proxy_header_.client().empty()) client_ = proxy_header_.client();
  await_client();
  return std::nullopt;
}

std::optional<Exchange::Next> Exchange::shake_hands() {
  if (!connection_.has_tls()) {
    const std::optional<std::string> first = connection_.peek(1);
    if (!first) return Next::client;
    if (*first == "G" || *first == "P") {  // of GET, POST or PUT
      await_request();
      return std::nullopt;
    }
  }
  const Result<bool> done = connection_.shake_hands(*options_.tls);
  if (!done.ok()) {
    report_no_handshake(done.error());
    return Next::over;
  }
  if (!*done) return Next::client;
  certificate_ = connection_.client_certificate();
  await_request();
  return std::nullopt;
}

std::optional<Exchange::Next> Exchange::read_request() {
  for (int reads = 0;; ++reads) {
    if (!begun_ && !input_.empty()) {
      begun_ = true;
      enter(Phase::request, timeout_for_peer(options_.head_timeout));
    }
    if (options_.tls == nullptr && request().method.empty() && input_.starts_with(kTlsHandshake)) {
      refuse_protocol(
          {Errc::malformed, "this port has no TLS; begin the address with http://", kHasNoTls});
      return std::nullopt;
    }
    const auto state = reader_.read(input_, body_bytes_max());
    if (state == RequestReader::State::refused) {
      refuse_unreadable(reader_.refusal());
      return std::nullopt;
    }
    whole_ = state == RequestReader::State::complete;
    if (whole_ || (state == RequestReader::State::body && !admitted_)) {
      if (skips_tls() && (request().method != "GET" || options_.plain_prefix.empty() ||
                          !request().path.starts_with(options_.plain_prefix))) {
        refuse_protocol(
            {Errc::malformed, "this port needs TLS; begin the address with https://", kNeedsTls});
        return std::nullopt;
      }
      if (!upload_) identify();
      return Next::handler;
    }
    if (upload_ && reader_.request().body.size() >= kUploadPieceBytes) return Next::handler;
    if (reads == (upload_ ? kUploadReads : 1)) return Next::client;  // others want their turn
    const Result<std::size_t> count = connection_.read(input_);
    if (!count.ok()) return Next::over;
    if (*count == 0) return Next::client;
  }
}

void Exchange::locate() {
  Request& asked = reader_.request();
  if (!asked.client_address.empty()) return;
  const bool named = !proxy_header_.client().empty();
  asked.client_address = named ? proxy_header_.client() : address_;
  if (named) asked.proxy = Request::Proxy::names_client;
  follow_proxies(options_.trusted_proxies, asked);
}

void Exchange::identify() {
  Request& asked = reader_.request();
  if (!admitted_) {
    asked.client_certificate = certificate_;
    asked.client_user = user_;
    asked.loopback_user = loopback_user_;
    asked.tls = connection_.has_tls();
  }
  locate();
  if (options_.identify) options_.identify(asked);
  if (!asked.client.empty()) client_ = asked.client;
  if (!asked.budget) asked.budget = std::make_shared<RequestBudget>(RequestBudget::Options());
}

void Exchange::handle(const Router& router) {
  if (revoked()) return;
  const RequestBudget::Scope scope(request().budget);
  if (phase_ == Phase::stream) return continue_stream();
  const bool begins = !admitted_;
  if (begins) admit(router);
  if (phase_ != Phase::request) return;
  if (upload_) {
    if (whole_ || !begins) pass_piece();
  } else if (whole_) {
    // A form may name another client, so it waits for its turn again.
    if (begins && !request().body.empty() && may_have_credentials_in_body(request())) return;
    const Result<void> fits = check_brackets(request().body);
    Response response = fits.ok() ? router.dispatch(request()) : problem(fits.error());
    // A stream keeps its memory, and a handler that reads may have overlooked a step that failed.
    const Result<void> budget = response.more ? RequestBudget::check() : RequestBudget::outcome();
    if (!budget.ok() && !response.deferred && response.status < 400 && request().method == "GET")
      response = problem(budget.error());
    answer(std::move(response), !reader_.keeps_alive());
  }
  if (phase_ != Phase::request) return;
  enter(Phase::request, upload_ ? options_.body_timeout : timeout_for_peer(options_.body_timeout));
}

// Checks a request whose head is complete, and answers it if it is refused. Otherwise parses the
// part of the body that has arrived with the head.
void Exchange::admit(const Router& router) {
  Request& request = reader_.request();
  const bool last = !whole_ || !reader_.keeps_alive();
  if (request.headers.contains(kPollerHeader))
    return answer(plain_problem(403, kPollerRefusal), true);
  request.has_route = !router.refusal(request);
  if (auto refused = options_.guard ? options_.guard(request) : std::nullopt)
    return answer(*std::move(refused), last || !certificate_.empty());
  if (!request.has_route) {
    const std::string advice = options_.no_route_advice ? options_.no_route_advice() : "";
    return answer(*router.refusal(request, advice), last);
  }
  admitted_ = true;
  if (options_.is_upload && options_.is_upload(request)) {
    Response response = router.dispatch(request);
    if (!response.upload) return answer(std::move(response), last);
    upload_ = std::move(response.upload);
  } else if (request.headers.contains("content-encoding")) {
    return refuse_unreadable(plain_problem(415, "send the body uncompressed"));
  }
  const RequestReader::State state = reader_.read(input_, body_bytes_max());
  if (state == RequestReader::State::refused) return refuse_unreadable(reader_.refusal());
  // One write is enough, because the socket's buffer is empty and the line is short.
  if (reader_.awaits_continue()) (void)connection_.write("HTTP/1.1 100 Continue\r\n\r\n");
  whole_ = state == RequestReader::State::complete;
}

void Exchange::pass_piece() {
  // An upload may go on for ever, and its client may lose its rights meanwhile.
  if (auto refused = options_.guard && !whole_ ? options_.guard(reader_.request()) : std::nullopt)
    return answer(*std::move(refused), true);
  std::string& piece = reader_.request().body;
  std::optional<Response> response =
      catching(reader_.request(), [&] { return upload_(piece, whole_); });
  if (!response && whole_ && std::exchange(reader_.request().quick, false)) return;
  piece.clear();
  if (response) answer(*std::move(response), !whole_ || !reader_.keeps_alive());
}

void Exchange::answer(Response response, bool last) {
  uploaded_ = std::exchange(upload_, {}) != nullptr;
  last_ = last || response.more;
  if (response.deferred) {
    deferred_ = std::move(response.deferred);
    deferred_->attach(wake_);
    may_lend_ = uploaded_;
    return enter(Phase::deferred, kDeferredTimeout);
  }
  const Framing framing = response.more ? Framing::close : Framing::length;
  send(format(response, framing, !reader_.is_head(), last_, options_.idle_timeout));
  if (!reader_.is_head()) more_ = std::move(response.more);
  awake_ = true;
}

void Exchange::send(std::string output) {
  output_ = std::move(output);
  written_ = probed_ && !head_sent_ ? kVersion.size() : 0;
  enter(Phase::answer, skips_tls() ? kDownloadTimeout : options_.write_timeout);
}

void Exchange::drop_deferred() {
  if (deferred_) std::exchange(deferred_, nullptr)->detach();
}

// Lets the producer send the short answer to an upload, so that the polling thread sleeps until the
// next request. That thread wakes in time to end an idle connection, because its deadline is
// earlier.
bool Exchange::lend_socket() {
  if (!std::exchange(may_lend_, false) || last_ || connection_.has_tls() || !input_.empty() ||
      options_.idle_timeout < kDeferredTimeout)
    return false;
  return lent_ = deferred_->lend([this](const Response& response) {
    const std::string text = format(response, Framing::length, true, false, options_.idle_timeout);
    sent_aside_ = SentAside{steady_now(), text.substr(connection_.write_aside(text))};
    return sent_aside_->rest.empty();
  });
}

void Exchange::take_socket_back() {
  lent_ = false;
  deferred_->take_back();
  std::optional<SentAside> sent = std::exchange(sent_aside_, std::nullopt);
  if (!sent) return;
  drop_deferred();
  uploaded_ = false;
  if (!sent->rest.empty()) return send(std::move(sent->rest));
  answered_ = true;
  await_request();
  since_ = sent->at;
  deadline_ = since_ + options_.idle_timeout;
}

// Some clients shut down their output after the request, and still wait for the answer. To tell
// them from clients that have left, we send the first bytes of the answer, which are always the
// same. A client that has left replies with a reset.
bool Exchange::client_left() {
  const Connection::Peer peer = connection_.peer();
  if (peer != Connection::Peer::half_closed || probed_) return peer == Connection::Peer::gone;
  if (head_sent_) return true;
  probed_ = true;
  const Result<std::size_t> sent = connection_.write(kVersion);
  return !sent.ok() || *sent != kVersion.size() || client_left();
}

std::optional<Exchange::Next> Exchange::await_deferred() {
  using End = Deferred::Output::End;
  if (lend_socket()) return Next::client;
  // The answer to an upload is short, and sending it shows whether the client has left.
  if (!(uploaded_ && has_output()) && client_left()) return Next::over;
  Deferred::Output taken = deferred_->take();
  if (!taken.head && taken.body.empty() && taken.end == End::not_yet) return Next::client;
  if (taken.end != End::not_yet || reader_.is_head()) drop_deferred();
  if (taken.end == End::whole_response) {
    answer(*std::move(taken.head), last_);
    return std::nullopt;
  }
  const bool chunks = reader_.takes_chunks();
  std::string output;
  if (taken.head) {
    last_ = last_ || !chunks;
    output = format(*taken.head, chunks ? Framing::chunks : Framing::close, false, last_,
                    options_.idle_timeout);
    // HTTP/1.0 has no chunks. There, only a reset tells the client that the body is incomplete.
    resets_ = !chunks;
    if (resets_) connection_.reset_on_close(true);
  }
  if (!reader_.is_head()) {
    if (chunks) {
      append_chunk(output, taken.body);
    } else {
      output += taken.body;
    }
    if (chunks && taken.end == End::complete) output += "0\r\n\r\n";
    broken_ = taken.end == End::broken;
  }
  send(std::move(output));
  head_sent_ = true;
  return std::nullopt;
}

std::optional<Exchange::Next> Exchange::write_answer() {
  if (!output_.empty()) {
    const Result<std::size_t> count = connection_.write(std::string_view(output_).substr(written_));
    if (!count.ok()) return Next::over;
    if (written_ % kTimedOutputBytes + *count >= kTimedOutputBytes)
      deadline_ = std::max(deadline_, steady_now() + options_.write_timeout);
    written_ += *count;
  }
  if (written_ < output_.size()) return Next::client;
  std::string().swap(output_);  // unlike clear(), this frees the buffer's memory
  if (more_) {
    enter(Phase::stream, options_.stream_idle_timeout);
  } else if (deferred_) {
    enter(Phase::deferred, kDeferredTimeout);
  } else if (broken_ && resets_) {
    return Next::over;
  } else if (last_ || broken_) {
    if (resets_) connection_.reset_on_close(false);
    say_farewell();
  } else {
    answered_ = true;
    await_request();
  }
  return std::nullopt;
}

void Exchange::say_farewell() {
  connection_.end_output();
  enter(Phase::farewell, kFarewell);
}

Exchange::Next Exchange::await_part() {
  std::string ignored;
  if (!connection_.read(ignored).ok()) return Next::over;
  return awake_ ? Next::handler : Next::client;
}

void Exchange::continue_stream() {
  const bool idle = steady_now() >= deadline_;
  awake_ = false;
  if (options_.guard && options_.guard(reader_.request())) return say_farewell();
  std::optional<std::string> part = more_(idle);
  if (!part || !RequestBudget::check().ok()) return say_farewell();
  if (idle) enter(Phase::stream, options_.stream_idle_timeout);
  if (part->empty()) return;
  awake_ = true;
  send(*std::move(part));
}

}  // namespace dunlin::http
