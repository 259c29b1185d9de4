#include "agent/inputs/schedule.h"
#include "agent/inputs/streams.h"

namespace dunlin::agent {

namespace {

class CounterInput final : public Input {
 public:
  // The agent reports each key of the table that nobody has read.
  explicit CounterInput(config::Table& table)
      : stream_(stream_key(table, "counter")),
        interval_(interval_key(table, std::chrono::seconds(1))),
        step_(table.integer("step", 1, 1, 1000)) {}

  // Runs until `stop` is requested. After an error, the agent calls it again.
  Result<void> run(InputSink& sink, std::stop_token stop) override {
    SelfDefiningStreams streams;  // derives the fields of a stream from its readings
    return run_every(interval_, stop, [&]() -> Result<void> {
      count_ += step_;
      Reading reading{.stream = stream_};
      reading.add_integer("count", count_);
      DUNLIN_TRY(streams.add(reading, sink.now(), sink));
      return streams.flush(sink);
    });
  }

 private:
  const std::string stream_;
  const Duration interval_;
  const std::int64_t step_;
  std::int64_t count_ = 0;
};

}  // namespace

Result<std::unique_ptr<Input>> make_counter_input(config::Table& table) {
  return {std::make_unique<CounterInput>(table)};
}

}  // namespace dunlin::agent
