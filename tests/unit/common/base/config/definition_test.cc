#include "common/base/config/definition.h"

#include <gtest/gtest.h>

namespace dunlin::config {
namespace {

TEST(Definition, SurvivesBothFormsOfToml) {
  const std::string line =
      R"({type = "a\"b\\c\u000A", scale = 2.0, min = -1e+300, on = true, none = [], empty = {}, )"
      R"(tags = ["x", 1], clean = {"a.b" = {max = 3, states = {1 = "on"}}}, )"
      R"(register = [{field = "é", inner = {a = 1}}, {field = "b"}]})";
  const Tree definition = parse_definition(line).value();
  EXPECT_EQ(inline_toml(definition), line);
  EXPECT_EQ(inline_toml(parse_definitions(file_toml(definition), "f").value().at(0)), line);
}

TEST(Definition, MayLackItsHeaderLine) {
  for (const char* const toml :
       {"[[input]]\ntype = 'a'\n[[input.register]]\naddress = 1",
        "type = 'a'\n[[input.register]]\naddress = 1", "type = 'a'\n[[register]]\naddress = 1"})
    EXPECT_EQ(inline_toml(parse_definitions(toml, "f").value().at(0)),
              R"({type = "a", register = [{address = 1}]})");
  EXPECT_FALSE(parse_definitions("[[input]]\ntype = 'a'\n[broker]\nurl = 'b'", "f").ok());
}

TEST(Definition, RefusesHostileText) {
  std::string deep = "{a";
  for (int i = 0; i < 30'000; ++i) deep += ".a";
  for (const std::string& line : {deep + " = 1}", deep.substr(0, 2000) + " = 1}",
                                  std::string("{}\n[broker]"), std::string("1")})
    EXPECT_FALSE(parse_definition(line).ok()) << line.substr(0, 20);
}

TEST(Definition, TheAddressOfAUrlIsItsSchemeHostAndPort) {
  EXPECT_EQ(address_of("HTTP://Plug:80/a?b"), "http://plug:80");
  EXPECT_EQ(address_of("http://plug?b"), "http://plug");
  Tree pinned = parse_definition("{url = 'https://a/b', fingerprint = 'AB'}").value();
  EXPECT_EQ(server_of(pinned), "https://a#ab");
  EXPECT_NE(address_of("mqtt://a"), address_of("mqtts://a"));
}

}  // namespace
}  // namespace dunlin::config
