#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "common/base/time/time.h"
#include "common/inputs/drivers/modbus/modbus_frames.h"
#include "common/inputs/hardware/serial_port.h"
#include "common/inputs/waiter.h"

namespace dunlin::inputs {

// The connection to the slaves at one address or serial port. All inputs of a process share it and
// take turns, because a bus carries one request at a time, and many converters take one client.
// Thread-safe.
//
// A time-out keeps the connection. Some devices ignore a request that comes soon after the connect
// or after their last answer. The link repeats such a request, and learns the pause between two.
class ModbusLink {
 public:
  struct Options {
    std::optional<HostPort> server;  // if empty, the link uses `serial`
    SerialPort serial;
    bool rtu = true;
    Duration timeout{}, delay{};  // `delay` is the least pause before each request

    std::string place() const;  // HOST:PORT, or the path
  };
  static std::shared_ptr<ModbusLink> shared(const Options& options);
  explicit ModbusLink(bool rtu) : frames_(rtu) {}

  // Returns the answer to a request, or else why none came: `timeout`, `malformed` or `io`. The
  // outer error says that the connection cannot be opened, or is `closed` after a stop request.
  using Outcome = Result<ModbusAnswer>;
  Result<Outcome> ask(const Options& options, const ModbusRequest& request, const Waiter& waiter);

 private:
  using Clock = std::chrono::steady_clock;
  struct Call {
    const Options& options;
    const Waiter& waiter;
  };
  Result<void> prepare(const Call& call, Clock::time_point not_before);
  Result<void> open(const Call& call);
  // Takes what has arrived, or waits for it. Closes a broken connection. Returns nullopt if no byte
  // has come.
  std::optional<ModbusFrames::Heard> read(const Call& call, Clock::time_point deadline);
  void listen_until(const Call& call, Clock::time_point deadline);
  ModbusFrames::Heard exchange(const Call& call, const ModbusRequest& request);
  void learn_pause(bool was_too_short);
  Error failure(const Options& options) const;

  std::mutex turn_;  // guards all members
  ModbusFrames frames_;
  FileDescriptor fd_;
  SerialPort settings_;  // of `fd_`, on a serial port
  Clock::time_point opened_, sent_, heard_;
  Duration pause_{};     // the pause that the device seems to need after an answer
  int answers_ = 0;      // since an ignored request, or since `pause_` has halved
  Bytes since_request_;  // the first bytes after the latest request
};

}  // namespace dunlin::inputs
