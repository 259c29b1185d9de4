#include "common/base/net/host_port.h"

#include <gtest/gtest.h>

namespace dunlin {
namespace {

std::string parsed(std::string_view text) {
  const auto at = HostPort::parse(text);
  return at ? at->host + "|" + (at->port ? std::to_string(*at->port) : "") : "none";
}

TEST(HostPort, IsReadWithAndWithoutAPort) {
  EXPECT_EQ(parsed("example.org:1883"), "example.org|1883");
  EXPECT_EQ(parsed("example.org"), "example.org|");
  EXPECT_EQ(parsed("[::1]:0"), "::1|0");
  EXPECT_EQ(parsed("[fe80::1]"), "fe80::1|");
  EXPECT_EQ(parsed(":80"), "|80");
  for (const char* text :
       {"a:", "a:x", "a:65536", "a:-1", "::1", "[::1", "[::1]80", "a:1:2", "[[0]:88", "a]"})
    EXPECT_EQ(parsed(text), "none") << text;
}

TEST(HostPort, KnowsThisMachineByItsNames) {
  for (const char* host : {"localhost", "127.0.0.1", "127.1.2.3", "::1"})
    EXPECT_TRUE(HostPort{host}.is_loopback()) << host;
  for (const char* host : {"127.example.org", "10.0.0.1", "::2", ""})
    EXPECT_FALSE(HostPort{host}.is_loopback()) << host;
  EXPECT_EQ(HostPort{"::1"}.bracketed(), "[::1]");
}

TEST(HostPort, AUrlHasOnlyItsSchemeAHostAndAPort) {
  EXPECT_EQ(HostPort::parse_url("https://[::1]:8", "https://").value().host, "::1");
  for (const char* url : {"http://a", "https://", "https://a/", "https://a:b:c", "https://a:99999",
                          "https://me@a", "https://a b", "https://a?b", "https://a#b"})
    EXPECT_FALSE(HostPort::parse_url(url, "https://").has_value()) << url;
}

}  // namespace
}  // namespace dunlin
