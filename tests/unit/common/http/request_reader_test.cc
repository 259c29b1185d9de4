#include "common/http/request_reader.h"

#include <gtest/gtest.h>

namespace dunlin::http {
namespace {

using State = RequestReader::State;

constexpr std::size_t kBodyBytesMax = 1000;

// Parses a request in chunks of the given size. Stores any bytes after the request in `left`.
State read(RequestReader& reader, const std::string& text, std::size_t piece, std::string& left) {
  State state = State::head;
  std::size_t at = 0;
  while (state != State::complete && state != State::refused) {
    const std::size_t before = left.size();
    const State now = reader.read(left, kBodyBytesMax);
    const bool same = now == state && left.size() == before;
    state = now;
    if (!same) continue;
    if (at == text.size()) return state;
    left += text.substr(at, piece);
    at = std::min(text.size(), at + piece);
  }
  left += text.substr(at);
  return state;
}

TEST(RequestReader, ReadsTheSameInPiecesOfAnySize) {
  const std::string text =
      "POST /v1/a%20b?q=1%2B1&r=x+y&s HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: Chunked\r\n\r\n"
      "3;ext=1\r\nabc\r\nA\r\n0123456789\r\n0\r\nTrailer: x\r\n\r\n";
  for (std::size_t piece = 1; piece <= text.size(); ++piece) {
    RequestReader reader;
    std::string left;
    ASSERT_EQ(read(reader, text + "GET", piece, left), State::complete) << piece;
    const Request& request = reader.request();
    EXPECT_EQ(request.path, "/v1/a b");
    EXPECT_EQ(request.parameter("q"), "1+1");
    EXPECT_EQ(request.parameter("r"), "x y");
    EXPECT_EQ(request.parameter("s"), "");
    EXPECT_EQ(request.header("host"), "h");
    EXPECT_EQ(request.body, "abc0123456789");
    EXPECT_EQ(left, "GET");
  }
}

TEST(RequestReader, RefusesWhatCouldHideAnotherRequest) {
  const auto status = [](const std::string& text) {
    RequestReader reader;
    std::string left;
    return read(reader, text, text.size(), left) == State::refused ? reader.refusal().status : 0;
  };
  const std::string post = "POST / HTTP/1.1\r\n";
  EXPECT_EQ(status(post + "Content-Length: 1\r\nContent-Length: 1\r\n\r\nx"), 400);
  EXPECT_EQ(status(post + "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n"), 400);
  EXPECT_EQ(status(post + "Content-Length : 1\r\n\r\nx"), 400);
  EXPECT_EQ(status(post + "Content-Length: +1\r\n\r\nx"), 400);
  EXPECT_EQ(status(post + "X: y\r\n Content-Length: 1\r\n\r\nx"), 400) << "a folded line";
  EXPECT_EQ(status(post + "X: y\nContent-Length: 1\r\n\r\nx"), 400) << "a bare line feed";
  EXPECT_EQ(status(post + "Transfer-Encoding: chunked\r\n\r\n1\r\nxy\r\n0\r\n\r\n"), 400);
  EXPECT_EQ(status(post + "Transfer-Encoding: chunked\r\n\r\n-1\r\n"), 400);
  EXPECT_EQ(status(post + "Transfer-Encoding: chunked\r\n\r\n" +
                   std::string(2 * sizeof(std::size_t), 'f') + "\r\n"),
            413);
  EXPECT_EQ(status("GET /%4 HTTP/1.1\r\n\r\n"), 400);
  EXPECT_EQ(status("GET http://h/ HTTP/1.1\r\n\r\n"), 400);
  EXPECT_EQ(status("GET / HTTP/2.0\r\n\r\n"), 400);
  EXPECT_EQ(status(post + "\r\n"), 0) << "no length means no body";
}

}  // namespace
}  // namespace dunlin::http
