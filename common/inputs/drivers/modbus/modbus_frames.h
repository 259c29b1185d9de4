#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "common/inputs/drivers/modbus/modbus_register.h"
#include "dunlin/bytes.h"

namespace dunlin::inputs {

// What a slave has answered to a request.
struct ModbusAnswer {
  std::vector<std::uint16_t> words = {};  // one for each register or bit
  int exception = 0;                      // the Modbus exception, if there are no words
};

// Encodes the read requests of one connection, and finds the answer to the latest one among the
// bytes that arrive. It does no I/O.
//
// A late answer must not count for a later request. In Modbus TCP, the transaction id tells them
// apart. An RTU answer has only the slave, the function and the length. So we list the requests
// that a slave may still answer, which it does in order. An answer counts only if it fits no listed
// request for other registers.
class ModbusFrames {
 public:
  using Time = std::chrono::steady_clock::time_point;

  explicit ModbusFrames(bool rtu) : rtu_(rtu) {}

  // Returns the frame of a request, which the caller sends at `now`.
  Bytes request(const ModbusRequest& request, Time now);

  struct Heard {
    std::optional<ModbusAnswer> answer = {};  // to the latest request
    bool ambiguous = false;  // an answer may belong to an earlier request, so ask again
    bool broken = false;     // the bytes are not Modbus TCP, so connect again
  };
  Heard receive(ByteView bytes);
  // Drops an incomplete frame. Call it for a new connection.
  void restart() { bytes_.clear(); }

  // Returns whether an answer has been missing since before `time`.
  bool misses_since(Time time) const;
  // Gives up on these answers.
  void forget_before(Time time);

 private:
  struct Open {
    std::uint8_t slave, function;
    int address, count;
    Time sent;  // of this request, or of an earlier one whose answer may be the missing one

    std::size_t data_bytes() const;
    // `pdu` begins with the function, and has at least two bytes.
    bool fits(ByteView pdu) const;
    ModbusAnswer decode(ByteView pdu) const;
  };
  void take_tcp(Heard& heard);
  void take_rtu(Heard& heard);

  const bool rtu_;
  std::uint16_t transaction_ = 0;
  std::deque<Open> open_;  // oldest first; in Modbus TCP only the latest
  Bytes bytes_;
};

}  // namespace dunlin::inputs
