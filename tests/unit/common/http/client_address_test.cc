#include "common/http/client_address.h"

#include <gtest/gtest.h>

#include "common/http/host.h"

namespace dunlin::http {
namespace {

using namespace std::string_literals;

// Returns the client that a header names, or its state; and then the bytes that follow the header.
std::string read_proxy_header(std::string_view input, std::size_t piece) {
  ProxyHeader header;
  while (header.state() == ProxyHeader::State::incomplete && !input.empty())
    input.remove_prefix(header.read(input.substr(0, piece)));
  if (header.state() == ProxyHeader::State::incomplete) return "incomplete";
  if (header.state() == ProxyHeader::State::invalid) return "invalid";
  const std::string client =
      header.client().empty() ? "nobody" : address_text({.client_address = header.client()});
  return client + " " + header.false_start() + std::string(input);
}

TEST(ProxyProtocol, ReadsBothVersionsInAnyPieces) {
  const std::string binary = "\r\n\r\n\0\r\nQUIT\n"s;
  const std::string four = "\xc0\0\2\7\x7f\0\0\1\xff\xff\1\xbb"s;
  const std::string six = "\x20\1\x0d\xb8"s + std::string(32, '\1');
  const std::pair<std::string, std::string> cases[] = {
      {"PROXY TCP4 192.0.2.7 127.0.0.1 65535 443\r\n", "192.0.2.7 GET"},
      {"PROXY TCP6 2001:db8::1 ::1 1 443\r\n", "2001:db8::/64 GET"},
      {"PROXY TCP6 ::ffff:192.0.2.7 ::1 1 443\r\n", "192.0.2.7 GET"},
      {"PROXY UNKNOWN\r\n", "nobody GET"},
      {"PROXY TCP4 nowhere 127.0.0.1 1 443\r\n", "invalid"},
      {"PROXY " + std::string(200, 'x'), "invalid"},
      {binary + "\x21\x11\0\x0c"s + four, "192.0.2.7 GET"},
      {binary + "\x21\x11\0\x10"s + four + "\4\0\1\0"s, "192.0.2.7 GET"},
      {binary + "\x21\x21\0\x24"s + six, "2001:db8:101:101::/64 GET"},
      {binary + "\x20\x11\0\x0c"s + four, "nobody GET"},
      {binary + "\x21\x21\0\x0c"s + four, "invalid"},
      {binary + "\x31\x11\0\x0c"s + four, "invalid"},
      {binary + "\x21\x11\xff\xff"s, "invalid"},
      {binary + "\x21\x11\1\0"s + four, "incomplete"},
      {"", "nobody GET"}};
  for (const auto& [header, expected] : cases) {
    for (const std::size_t piece : {1U, 7U, 512U})
      EXPECT_EQ(read_proxy_header(header + "GET", piece), expected) << header << piece;
  }
}

TEST(ProxyProtocol, LeavesARequestThatBeginsWithTheSameLetter) {
  for (const std::size_t piece : {1U, 512U})
    EXPECT_EQ(read_proxy_header("POST /", piece), "nobody POST /") << piece;
}

TEST(FollowProxies, BelievesOnlyWhatTrustedProxiesHaveWritten) {
  const auto client = [](const std::string& peer, const std::string& hops,
                         const std::string& real = "10.0.0.2") {
    Request request{.client_address = peer};
    if (!hops.empty()) request.headers = {{"x-forwarded-for", hops}, {"x-real-ip", real}};
    follow_proxies(Networks::parse({"10.0.0.0/24"}).value(), request);
    return address_text(request) + (is_forwarded(request) ? " is a proxy" : "");
  };
  const std::string proxy = "\x0a\0\0\1"s, stranger = "\x0a\0\1\1"s;
  EXPECT_EQ(client(proxy, "192.0.2.7"), "192.0.2.7");
  EXPECT_EQ(client(proxy, "192.0.2.7", "192.0.2.7"), "192.0.2.7");
  EXPECT_EQ(client(proxy, "192.0.2.7", "192.0.2.99"), "192.0.2.7 is a proxy");
  EXPECT_EQ(client(proxy, "192.0.2.7:4711, 10.0.0.2"), "192.0.2.7");
  EXPECT_EQ(client(proxy, "[2001:db8::1]:4711"), "2001:db8::/64");
  EXPECT_EQ(client(proxy, "10.0.0.3,10.0.0.2"), "10.0.0.3");
  EXPECT_EQ(client(proxy, "10.0.0.3, 192.0.2.7"), "192.0.2.7 is a proxy");
  EXPECT_EQ(client(proxy, "192.0.2.7, unknown"), "10.0.0.1 is a proxy");
  EXPECT_EQ(client(proxy, ""), "10.0.0.1 is a proxy");
  EXPECT_EQ(client(stranger, "192.0.2.7"), "10.0.1.1 is a proxy");
  EXPECT_EQ(client(stranger, ""), "10.0.1.1");
}

}  // namespace
}  // namespace dunlin::http
