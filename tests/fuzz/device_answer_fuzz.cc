// Parses what devices answer: Modbus frames, a Digest challenge, and telegrams of the P1 port.
#include "common/inputs/drivers/http_poller/http_get.h"
#include "common/inputs/drivers/modbus/modbus_frames.h"
#include "tests/fuzz/reading_sink.h"

namespace dunlin::fuzz {

void take(ByteView input) {
  for (const bool rtu : {false, true}) {
    inputs::ModbusFrames frames(rtu);
    for (const ByteView part : {input.first(input.size() / 2), input.subspan(input.size() / 2)}) {
      frames.request({1, rtu ? inputs::ModbusTable::coil : inputs::ModbusTable::holding, 0, 9, {}},
                     {});
      const auto answer = frames.receive(part).answer;
      DUNLIN_CHECK(!answer || answer->words.empty() || answer->words.size() == 9);
    }
  }
  const auto header = inputs::HttpLogin{"a", "b"}.digest(as_text(input), "/", "c");
  DUNLIN_CHECK(!header.ok() || header->find('\n') == std::string::npos);
  static const inputs::InputFormat kTelegrams = input_format(R"(format = 'regex'
framing = 'p1'
pattern = '\((?P<a>[^*]*)\*(?P<time>\d*)')");
  take_lines(kTelegrams, as_text(input));
}

}  // namespace dunlin::fuzz
