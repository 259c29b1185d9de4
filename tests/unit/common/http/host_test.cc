#include "common/http/host.h"

#include <gtest/gtest.h>

namespace dunlin::http {
namespace {

TEST(Host, AcceptsAddressesLocalhostAndConfiguredNames) {
  for (const char* host : {"", "127.0.0.1", "127.0.0.1:7380", "10.1.2.3", "[::1]", "[::1]:7380",
                           "localhost", "LocalHost:7380", "localhost.", "gate.example.org:7380"}) {
    EXPECT_TRUE(is_own_host(host, {"gate.example.org"})) << host;
  }
}

TEST(Host, RefusesForeignHostNames) {
  for (const char* host : {"evil.example", "evil.example:7380", "127.0.0.1.evil.example", "[evil]",
                           "localhost.evil.example", "gate.example.org.evil", "[::1", ":7380"}) {
    EXPECT_FALSE(is_own_host(host, {"gate.example.org"})) << host;
  }
}

}  // namespace
}  // namespace dunlin::http
