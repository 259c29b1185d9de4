// type = "serial": reads lines from a serial line, such as GPS receivers, meters and boards that
// print their values. The first line after opening may be incomplete and is skipped.
// docs/reference/configuration.md describes the keys.
#include "common/inputs/hardware/serial_port.h"
#include "common/inputs/input.h"
#include "common/inputs/intake.h"
#include "common/inputs/schedule.h"

namespace dunlin::inputs {

namespace {

class SerialInput final : public Input {
 public:
  SerialInput(SerialPort port, InputFormat format)
      : port_(std::move(port)), format_(std::move(format)) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    DUNLIN_ASSIGN(const FileDescriptor line, port_.open());
    SelfDefiningStreams streams;
    Intake lines(format_, port_.path, streams, sink);
    lines.begin_in_the_middle();
    DUNLIN_TRY(unless_closed(lines.read_all(line.get(), stop)));
    if (stop.stop_requested()) return {};
    return {Errc::not_connected, port_.path + ": the device was unplugged"};
  }

  Result<void> take_sample(const Sample& sample, InputSink& sink) override {
    return parse_sample(format_, sample, sink);
  }

 private:
  const SerialPort port_;
  const InputFormat format_;
};

}  // namespace

Result<std::unique_ptr<Input>> make_serial_input(config::Table& table) {
  SerialPort port = SerialPort::from(table);
  return std::unique_ptr<Input>(std::make_unique<SerialInput>(
      std::move(port), InputFormat::from(table, format_key(table), "serial")));
}

}  // namespace dunlin::inputs
