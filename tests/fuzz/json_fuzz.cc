// Fuzzes the line-based sensor formats other than InfluxDB line protocol. Every parsed reading must
// be storable in a log. The first input byte selects the format.
#include "agent/inputs/line_intake.h"
#include "common/formats/lines.h"
#include "tests/fuzz/reading_sink.h"

namespace dunlin::fuzz {

namespace {

agent::LineFormat format(std::string_view keys) {
  auto document = config::Document::parse(keys, "fuzz.toml", {});
  DUNLIN_CHECK(document.ok());
  agent::LineFormat made = agent::line_format(document->root(), "stream");
  DUNLIN_CHECK(document->errors().empty());
  return made;
}

}  // namespace

void take(ByteView input) {
  static const agent::LineFormat kFormats[] = {
      format("ignore = [\"a\"]\n"),
      format("time_format = \"unix\"\n[fields]\n"
             "t = \"temperature:decimal(2):Cel\"\n\"b.volts\" = \"battery:decimal(3):V\"\n"
             "\"/AM2301/x\" = \"x:int64\"\nopen = \"open:bool\"\nnote = \"note:text\"\n"
             "d = \"d:double\"\nany = \"any\"\n"),
      format("each = \"list\"\nname = \"id\"\n"), format("format = \"senml\"\n"),
      format("format = \"csv\"\ntime = \"column_1\"\n")};
  if (input.empty()) return;
  ReadingSink sink;
  agent::LineIntake intake(kFormats[input[0] % std::size(kFormats)], sink);
  LineSplitter lines(4096);
  const auto on_line = [&](std::uint64_t number, Result<std::string_view> line) {
    DUNLIN_CHECK(intake.take("fuzz", number, std::move(line)).ok());
  };
  lines.feed(as_text(input.subspan(1)), on_line);
  lines.finish(on_line);
  intake.finish("fuzz");
  DUNLIN_CHECK(intake.flush().ok());
}

}  // namespace dunlin::fuzz
