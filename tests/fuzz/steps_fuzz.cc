// Fuzzes the cleaning steps of an input. The text before the first '~' has the keys, and the rest
// is a message. Every cleaned reading must be storable in a log.
#include "tests/fuzz/reading_sink.h"

namespace dunlin::fuzz {

void take(ByteView input) {
  static const std::string kKeys[] = {"", "where = '",
                                      "missing = [-1, 'x']\nscale = 0.25\nmax = 1e18\n[clean]\na = "
                                      "{exponent = 'b', offset = 1e-9}\n"
                                      "b.type = 'tag'\nc = {type = 'decimal(2)', rename = "
                                      "'a'}\nd.type = 'text'\ne.type = 'bool'\n"};
  if (input.empty()) return;
  const std::string_view text = as_text(input.subspan(1));
  const std::size_t end = std::min(text.find('~'), text.size());
  const std::size_t kind = input[0] % std::size(kKeys);
  const std::string own(kind == 2 ? "" : text.substr(0, end));
  auto document = config::Document::parse(
      "type = 'stdin'\n" + kKeys[kind] + own + (kind == 1 ? "'" : ""), "fuzz.toml", {});
  if (!document.ok()) return;
  const auto made = inputs::make_input(document->root());
  if (!made.ok() || !document->errors().empty()) return;
  ReadingSink sink;
  const std::string message(kind == 2 ? text : text.substr(std::min(end + 1, text.size())));
  DUNLIN_CHECK((*made)->take_sample({message, ""}, sink).ok());
}

}  // namespace dunlin::fuzz
