#include "common/node/transport/mqtt/proxy.h"

#include <gtest/gtest.h>

#include <cstdlib>

#include "common/base/os/child_program.h"

namespace dunlin {
namespace {

TEST(HttpProxy, ParsesLoginsAndNeverRepeatsThem) {
  const Proxy proxy = Proxy::parse("http://ada:p%40s@s%@squid:3128/").value();
  EXPECT_EQ(proxy.login, "ada:p@s@s%");
  EXPECT_EQ(proxy.with_login(), "ada:p%40s%40s%25@squid:3128");
  EXPECT_EQ(Proxy::parse("[::1]")->address(), "[::1]:80");
  for (const char* const text : {"socks5://ada:secret@squid:1", "https://squid", "ada:secret", "@"})
    EXPECT_EQ(Proxy::parse(text).error().context.find("secret"), std::string::npos);
}

TEST(HttpProxy, SparesThisMachineAndWhatNoProxyLists) {
  const ProxySettings settings{"squid:1", "squid:2",
                               ".plant.org, lab:8883,shed:1,198.51.100.0/25,2001:db8::/32,113.9"};
  for (const char* const host : {"localhost", "127.0.0.1", "plant.org", "a.Plant.org", "lab",
                                 "198.51.100.127", "2001:db8::7"})
    EXPECT_FALSE(settings.choose({host, 8883}, true)->has_value()) << host;
  for (const char* const host : {"eggplant.org", "shed", "198.51.100.128", "203.0.113.9"})
    EXPECT_EQ(settings.choose({host, 8883}, true)->value().address(), "squid:1") << host;
  EXPECT_EQ(settings.choose({"shed", 1883}, false)->value().address(), "squid:2");
  EXPECT_FALSE(settings.choose({"127.0.0.2", 1883}, false)->has_value());
}

TEST(HttpProxy, AHiddenVariableStaysForUsAndOurChildren) {
  ::setenv("toy_proxy", "squid", 1);
  hide_variable("toy_proxy");
  EXPECT_EQ(std::getenv("toy_proxy"), nullptr);
  EXPECT_EQ(own_variable("toy_proxy"), "squid");
  ::unsetenv("TOY_PROXY");
}

}  // namespace
}  // namespace dunlin
