// Fuzzes the InfluxDB line protocol parser. Every parsed reading must be storable in a log.
#include "tests/fuzz/reading_sink.h"

void dunlin::fuzz::take(ByteView input) {
  static const inputs::InputFormat kFormat =
      input_format("format = 'line_protocol'\nprecision = 's'");
  take_lines(kFormat, as_text(input));
}
