#include <cstdio>

#include "common/formats/format_table.h"
#include "common/query/aggregate.h"
#include "gateway/sinks/output.h"

namespace dunlin::gateway {

namespace {

class PrintOutput final : public Output {
 public:
  explicit PrintOutput(std::string prefix) : prefix_(std::move(prefix)) {}

  // After an error, the sink connects again and sends the same readings.
  Result<Refused> write(const Batch& batch) override {
    for (const auto& [stream, blocks] : batch.streams) {
      for (const Block& block : blocks) print(stream, block);
    }
    if (std::fflush(stdout) != 0) return {Errc::io, "cannot print"};
    return Refused{};
  }

 private:
  // A block has readings of one device, stored by column.
  void print(const std::string& stream, const Block& block) const {
    for (std::size_t row = block.part.begin; row < block.part.end; ++row) {
      for (std::size_t i = 0; i < block.fields().size() && block.values(i) != nullptr; ++i) {
        const Field& field = block.fields()[i];
        const query::Value value = query::value_of(*block.values(i), row, field);
        const std::string line = prefix_ + block.log->name + " " + stream + "." + field.name +
                                 " = " + query::plain_text(value);
        std::puts(query::printable(line).c_str());  // devices choose these texts, so escape them
      }
    }
  }

  const std::string prefix_;
};

}  // namespace

// Reads the keys of the [[sink]], and connects to nothing yet.
OutputConfig read_print(config::Table& table, Duration /*timeout*/) {
  const std::string prefix = table.text("prefix", "> ");
  return {.connect = [prefix](const OutputUser&) -> Result<std::unique_ptr<Output>> {
    return {std::make_unique<PrintOutput>(prefix)};
  }};
}

}  // namespace dunlin::gateway
