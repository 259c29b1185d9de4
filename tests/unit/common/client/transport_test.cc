#include <gtest/gtest.h>

#include "common/client/node_client.h"

namespace dunlin::client {
namespace {

// Returns the body of an answer that arrives in parts of `step` bytes, or "failed".
std::string body_on_wire(std::string_view bytes, std::size_t step) {
  const auto receive = [&](std::span<char> room) {
    const std::size_t size = bytes.copy(room.data(), step);
    bytes.remove_prefix(size);
    return size;
  };
  const Wire wire{[](std::string_view sent) { return sent.size(); }, receive};
  Answer answer;
  return exchange(wire, "gate", {"GET", "/"}, answer, [] { return true; }) ? answer.body : "failed";
}

TEST(HttpExchange, ReadsWhatProxiesSendAndNoticesACut) {
  const std::string chunked =
      "HTTP/1.1 200 OK\r\nEmpty:\r\nTransfer-Encoding: chunked\r\n\r\n002\r\nab\r\n";
  const std::string sized = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\na";
  for (const std::size_t step : {1U, 7U, 1000U}) {
    EXPECT_EQ(body_on_wire(chunked + "0000\r\n\r\n", step), "ab");
    EXPECT_EQ(body_on_wire("HTTP/1.1 100 Continue\r\n\r\n" + sized + "b", step), "ab");
    EXPECT_EQ(body_on_wire(chunked, step), "failed");
    EXPECT_EQ(body_on_wire(sized, step), "failed");
  }
}

}  // namespace
}  // namespace dunlin::client
