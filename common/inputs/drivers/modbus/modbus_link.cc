#include "common/inputs/drivers/modbus/modbus_link.h"

#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <map>

#include "common/base/time/backoff.h"

namespace dunlin::inputs {

namespace {

constexpr Duration kDeafAfterConnect = std::chrono::seconds(2);
constexpr Backoff kLearnedPause{std::chrono::milliseconds(250), std::chrono::seconds(1)};
// A lost frame looks like a pause that was too short. So the pause grows only after two ignored
// requests within a few answers, and halves after many answers without one.
constexpr int kFewAnswers = 2, kManyAnswers = 50;
// We expect no answer later than this after its time-out.
constexpr Duration kLatenessMax = std::chrono::seconds(15);
// A converter may have lost a connection that has been silent for this long.
constexpr Duration kSilentConnectionMax = std::chrono::minutes(1);

// Returns the time that a serial line needs for this many bytes; zero on a network.
Duration time_on_line(const ModbusLink::Options& options, int bytes) {
  return Duration(options.server ? 0 : std::int64_t{bytes} * 11'000'000 / options.serial.baud);
}

}  // namespace

std::string ModbusLink::Options::place() const {
  return server ? server->bracketed() + ":" + std::to_string(*server->port) : serial.path;
}

std::shared_ptr<ModbusLink> ModbusLink::shared(const Options& options) {
  struct Links {
    std::mutex mutex;
    std::map<std::pair<std::string, bool>, std::weak_ptr<ModbusLink>> by_place;
  };
  // The object is never destroyed, because an abandoned input may outlive main().
  static Links* const links = new Links;
  std::error_code absent;
  const std::string device = std::filesystem::canonical(options.serial.path, absent);
  const std::lock_guard lock(links->mutex);
  std::erase_if(links->by_place, [](const auto& each) { return each.second.expired(); });
  auto& known = links->by_place[{absent ? options.place() : device, options.rtu}];
  std::shared_ptr<ModbusLink> link = known.lock();
  if (link == nullptr) known = link = std::make_shared<ModbusLink>(options.rtu);
  return link;
}

Result<ModbusLink::Outcome> ModbusLink::ask(const Options& options, const ModbusRequest& request,
                                            const Waiter& waiter) {
  const std::lock_guard turn(turn_);
  const Call call{options, waiter};
  Clock::time_point not_before;
  bool reconnected = false, repeated = false, hurried = false;
  // Each ambiguous answer settles one earlier request, so these few rounds are enough.
  for (int round = 0; round < 32; ++round) {
    DUNLIN_TRY(prepare(call, not_before));
    const bool follows_answer = Clock::now() - heard_ < kLearnedPause.max;
    ModbusFrames::Heard heard = exchange(call, request);
    if (heard.answer || heard.ambiguous) {
      learn_pause(std::exchange(hurried, false));
      repeated = false;
      if (heard.answer) return Outcome(*std::move(heard.answer));
      continue;
    }
    if (fd_.get() < 0) {  // many devices close idle connections
      if (std::exchange(reconnected, true)) break;
      continue;
    }
    const bool is_new = heard_ < opened_ && sent_ < opened_ + kDeafAfterConnect;
    if (std::exchange(repeated, true) || !(is_new || follows_answer)) break;
    hurried = !is_new;
    not_before = is_new ? opened_ + kDeafAfterConnect : heard_ + kLearnedPause.after(pause_);
  }
  if (waiter.stopped()) return Error{Errc::closed, "the input stops"};
  const Error error = failure(options);
  if (options.server && Clock::now() - std::max(opened_, heard_) > kSilentConnectionMax)
    fd_.reset();
  return Outcome(error);
}

// Opens the connection if necessary, and waits until the next request may go out.
Result<void> ModbusLink::prepare(const Call& call, Clock::time_point not_before) {
  const Options& options = call.options;
  if (settings_ != options.serial) fd_.reset();
  const Clock::time_point long_ago = Clock::now() - options.timeout - kLatenessMax;
  if (frames_.misses_since(long_ago)) {
    // An answer to a repeated request may still be on its way.
    listen_until(call, std::max(sent_, heard_) + options.timeout);
    frames_.forget_before(long_ago);
  }
  listen_until(call, Clock::now());
  if (fd_.get() < 0) DUNLIN_TRY(open(call));
  const Duration pause = std::max({options.delay, pause_, time_on_line(options, 4)});
  listen_until(call, std::max({not_before, opened_ + options.delay, heard_ + pause}));
  if (call.waiter.stopped()) return {Errc::closed, "the input stops"};
  return {};
}

Result<void> ModbusLink::open(const Call& call) {
  const Options& options = call.options;
  if (options.server) {
    Result<FileDescriptor> socket = call.waiter.connect(
        *options.server, Clock::now() + std::max<Duration>(options.timeout, kDeafAfterConnect));
    if (call.waiter.stopped()) return {Errc::closed, "the input stops"};
    if (!socket.ok()) return {Errc::io, options.place() + ": " + socket.error().context};
    fd_ = *std::move(socket);
  } else {
    DUNLIN_ASSIGN(fd_, options.serial.open());
  }
  settings_ = options.serial;
  opened_ = Clock::now();
  frames_.restart();
  return {};
}

std::optional<ModbusFrames::Heard> ModbusLink::read(const Call& call, Clock::time_point deadline) {
  if (fd_.get() < 0 || !call.waiter.ready(fd_.get(), POLLIN, deadline)) return std::nullopt;
  std::uint8_t buffer[4096];
  const ssize_t size = ::read(fd_.get(), buffer, sizeof buffer);
  if (size < 0 && (errno == EAGAIN || errno == EINTR)) return ModbusFrames::Heard();
  if (size <= 0) {
    fd_.reset();
    return std::nullopt;
  }
  heard_ = Clock::now();
  if (since_request_.empty()) since_request_.assign(buffer, buffer + std::min<ssize_t>(size, 16));
  ModbusFrames::Heard heard = frames_.receive({buffer, static_cast<std::size_t>(size)});
  if (heard.broken) fd_.reset();
  return heard;
}

void ModbusLink::listen_until(const Call& call, Clock::time_point deadline) {
  while (read(call, deadline) && Clock::now() < deadline) {
  }
}

ModbusFrames::Heard ModbusLink::exchange(const Call& call, const ModbusRequest& request) {
  const Options& options = call.options;
  sent_ = Clock::now();
  since_request_.clear();
  const Bytes frame = frames_.request(request, sent_);
  const ssize_t sent = options.server ? ::send(fd_.get(), frame.data(), frame.size(), MSG_NOSIGNAL)
                                      : ::write(fd_.get(), frame.data(), frame.size());
  if (sent != std::ssize(frame)) fd_.reset();
  // An answer that has begun gets more time to end.
  const Clock::time_point begins = sent_ + time_on_line(options, 8) + options.timeout;
  const Clock::time_point ends = begins + time_on_line(options, 256) + options.timeout;
  while (auto heard = read(call, since_request_.empty() ? begins : ends)) {
    if (heard->answer || heard->ambiguous) return *std::move(heard);
    if (Clock::now() >= ends) break;
  }
  return {};
}

void ModbusLink::learn_pause(bool was_too_short) {
  if (!was_too_short && ++answers_ < kManyAnswers) return;
  if (!was_too_short) pause_ /= 2;
  if (was_too_short && answers_ <= kFewAnswers) pause_ = kLearnedPause.after(pause_);
  answers_ = 0;
}

Error ModbusLink::failure(const Options& options) const {
  if (!since_request_.empty())
    return {Errc::malformed, "no valid answer, but the bytes " + to_hex(since_request_)};
  if (fd_.get() < 0) return {Errc::io, "the device closes the connection"};
  return {Errc::timeout,
          "no answer within " + std::to_string(options.timeout.count() / 1000) + " ms"};
}

}  // namespace dunlin::inputs
