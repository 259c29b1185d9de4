// Reads the input as the bytes and faults of a broker, for the MQTT client of microcontrollers.
#include <fuzzer/FuzzedDataProvider.h>

#include "agent/micro/client/broker_session.h"
#include "tests/fuzz/fuzz.h"
#include "tests/support/micro/board.h"
#include "tests/support/micro/fake_broker.h"

namespace dunlin::fuzz {

void take(ByteView input) {
  static constexpr dunlin_micro_field kField{"a"};
  static constexpr dunlin_micro_stream kStream{"s", &kField, 1};
  test::Board board({32768, 4096, 1}, 1);
  board.config.streams = &kStream;
  board.config.stream_count = 1;
  DUNLIN_CHECK(board.open() == DUNLIN_MICRO_OK);
  test::FakeBroker broker;
  micro::BrokerSession session(board.agent(), broker.transport(), 60);
  session.poll();

  FuzzedDataProvider in(input.data(), input.size());
  if (in.ConsumeBool()) broker.to_device.append(broker.kConnAck).append(broker.kSubAck);
  while (in.remaining_bytes() > 0) {
    broker.read_max = in.ConsumeIntegral<uint16_t>();
    broker.write_max = in.ConsumeIntegral<uint8_t>();
    broker.down = in.ConsumeIntegral<uint8_t>() == 255;
    board.clock_ms += in.ConsumeIntegral<uint16_t>();
    broker.to_device += in.ConsumeRandomLengthString();
    while (session.poll() == 0) continue;
  }
}

}  // namespace dunlin::fuzz
