#include "common/inputs/drivers/stdin/stdin.h"

#include <unistd.h>

#include "common/inputs/intake.h"
#include "common/inputs/schedule.h"

namespace dunlin::inputs {

namespace {

class LinesInput final : public Input {
 public:
  LinesInput(InputFormat format, int fd, std::string place)
      : format_(std::move(format)), fd_(fd), place_(std::move(place)) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    SelfDefiningStreams streams;
    Intake lines(format_, place_, streams, sink);
    return unless_closed(lines.read_all(fd_, stop));
  }

  Result<void> take_sample(const Sample& sample, InputSink& sink) override {
    return parse_sample(format_, sample, sink);
  }

 private:
  const InputFormat format_;
  const int fd_;
  const std::string place_;
};

}  // namespace

std::unique_ptr<Input> make_lines_input(InputFormat format, int fd, std::string place) {
  return std::make_unique<LinesInput>(std::move(format), fd, std::move(place));
}

Result<std::unique_ptr<Input>> make_stdin_input(config::Table& table) {
  return make_lines_input(InputFormat::from(table, format_key(table), "stdin"), STDIN_FILENO,
                          "stdin");
}

}  // namespace dunlin::inputs
