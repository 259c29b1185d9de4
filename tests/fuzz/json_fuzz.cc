// Fuzzes the line-based sensor formats other than InfluxDB line protocol. Every parsed reading must
// be storable in a log. The first input byte selects the format.
#include "tests/fuzz/reading_sink.h"

namespace dunlin::fuzz {

void take(ByteView input) {
  static const inputs::InputFormat kFormats[] = {
      input_format("ignore = [\"a\"]\n"),
      input_format("time_format = \"unix\"\n[fields]\n"
                   "t = \"temperature:decimal(2):Cel\"\n\"b.volts\" = \"battery:decimal(3):V\"\n"
                   "\"/AM2301/x\" = \"x:int64\"\nopen = \"open:bool\"\nnote = \"note:text\"\n"
                   "d = \"d:double\"\nany = \"any\"\n"),
      input_format("each = \"list\"\nname = \"id\"\n"),
      input_format("format = \"senml\"\n"),
      input_format("format = \"csv\"\ntime = \"column_1\"\n"),
      input_format("root = \"a.b\"\ntags = [\"id\"]\n"),
      input_format("format = \"form\"\n")};
  if (input.empty()) return;
  take_lines(kFormats[input[0] % std::size(kFormats)], as_text(input.subspan(1)));
}

}  // namespace dunlin::fuzz
