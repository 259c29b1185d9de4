// Parses an HTTP request in one piece and in chunks; the results must match. The first input byte
// selects the chunk size, the line ending (LF or CRLF), and whether the reader is lenient.
#include "common/http/client_address.h"
#include "common/http/request_reader.h"
#include "tests/fuzz/fuzz.h"

namespace dunlin::fuzz {

namespace {

using http::RequestReader;

struct Read {
  RequestReader reader;
  RequestReader::State state = RequestReader::State::head;
  std::string left;
};

Read read(const std::string& text, std::size_t piece, bool lenient) {
  constexpr std::size_t kBodyBytesMax = 1000;
  Read out;
  if (lenient) out.reader.be_lenient();
  std::size_t at = 0;
  while (true) {
    const RequestReader::State before =
        std::exchange(out.state, out.reader.read(out.left, kBodyBytesMax));
    DUNLIN_CHECK(out.reader.request().body.size() <= kBodyBytesMax);
    if (out.state == RequestReader::State::complete || out.state == RequestReader::State::refused)
      return out;
    // The request's headers have just ended. Parse again, as the buffer may already hold the body.
    if (out.state != before) continue;
    if (at == text.size()) return out;
    out.left += text.substr(at, piece);
    at = std::min(text.size(), at + piece);
  }
}

}  // namespace

void take(ByteView input) {
  if (input.empty()) return;
  std::string text;
  for (const std::uint8_t byte : input.subspan(1)) {
    if (byte == '\n' && input[0] % 2 == 0) text += '\r';
    text += static_cast<char>(byte);
  }
  http::ProxyHeader header;
  for (std::string_view rest = text;
       header.state() == http::ProxyHeader::State::incomplete && !rest.empty();)
    rest.remove_prefix(header.read(rest.substr(0, 1U + input[0] / 2)));
  const bool lenient = input[0] % 8 >= 6;
  Read whole = read(text, text.size() + 1, lenient), parts = read(text, 1 + input[0] / 2, lenient);
  DUNLIN_CHECK(whole.state == parts.state);
  if (whole.state != RequestReader::State::complete) return;
  const http::Request &one = whole.reader.request(), &other = parts.reader.request();
  DUNLIN_CHECK(one.method == other.method && one.path == other.path && one.query == other.query);
  DUNLIN_CHECK(one.headers == other.headers && one.body == other.body);
  whole.reader.request().client_address = {10, 0, 0, 1};
  http::follow_proxies(*Networks::parse({"private"}), whole.reader.request());
}

}  // namespace dunlin::fuzz
