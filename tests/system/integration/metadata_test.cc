// The labels, units and kinds that people set, with a real gateway.
#include <gmock/gmock.h>

#include "tests/support/lone_gateway.h"
#include "tests/system/integration/desk.h"

namespace dunlin {
namespace {

TEST(FieldMetadata, FollowsRenamesAndSurvivesJunk) {
  using testing::HasSubstr;
  const test::TempDir folder;
  test::Member gateway(folder, test::lone_gateway(folder));
  DUNLIN_ASSERT_OK(gateway.start());
  const auto post = [&](const std::string& path, const std::string& body) {
    return test::http_post(gateway.http_port(), path, body).value().status;
  };
  const auto describe = [&](const std::string& members) {
    return post("/v1/metadata", "{" + members + "}");
  };
  const auto sql = [&](const std::string& text) {
    return post("/v1/sql", R"({"sql":")" + text + "\"}");
  };
  const auto listed = [&] { return gateway.get("/v1/metadata").body; };
  const auto comes = [&](const char* path, const char* part) {
    return test::eventually([&] { return gateway.get(path).body.find(part) != std::string::npos; });
  };
  ASSERT_EQ(post("/write?db=home", "plug,id=a e=1,p=5 1000\nplug,id=a e=4,p=7 2000"), 204);
  ASSERT_EQ(describe(R"("stream":"plug","field":"e","kind":"counter")"), 200);
  ASSERT_EQ(describe(R"("stream":"plug","field":"e","unit":"kWh")"), 200);
  ASSERT_EQ(describe(R"("stream":"plug","tags":{"id":"a"},"label":"Freezer")"), 200);
  for (const char* wrong : {R"("kind":"gauge")", R"("label":"a\nb")", R"("states":{"1":2})",
                            R"("position":-1)", R"("lable":"x")"})
    EXPECT_EQ(describe(R"("stream":"plug","field":"e",)" + std::string(wrong)), 400) << wrong;
  EXPECT_THAT(gateway.dunlin({"stream", "list"}).text, testing::ContainsRegex("kWh +counter"));
  EXPECT_THAT(gateway.get("/v1/series?stream=plug&values=auto").body,
              testing::ContainsRegex(R"("e",3.*"increase".*"p",6\.99.*"time_mean")"));
  EXPECT_TRUE(comes("/v1/timeline?kind=metadata", "unit kWh; kind counter"));

  // Another field takes the name that the first row still has in the table.
  ASSERT_EQ(sql("ALTER TABLE plug RENAME COLUMN e TO energy"), 200);
  ASSERT_EQ(sql("ALTER TABLE plug RENAME COLUMN p TO e"), 200);
  ASSERT_EQ(describe(R"("stream":"plug","field":"e","unit":"W")"), 200);
  ASSERT_EQ(post("/v1/corrections", R"({"action":"rename_tag","streams":["plug"],)"
                                    R"("tags":{"id":["a"]},"set":{"id":"'b'"}})"),
            200);
  ASSERT_EQ(sql("ALTER TABLE plug RENAME TO socket"), 200);
  EXPECT_THAT(listed(), HasSubstr(R"(["socket","","","energy",null,"kWh","counter",)"));
  EXPECT_THAT(listed(), HasSubstr(R"(["socket","","","e",null,"W",null,)"));
  EXPECT_THAT(listed(), HasSubstr(R"(["socket","","{\"id\":\"b\"}","","Freezer",)"));
  ASSERT_EQ(describe(R"("stream":"socket","tags":{"id":"b"},"label":null)"), 200);
  const std::string before = listed();
  EXPECT_THAT(before, testing::Not(HasSubstr("Freezer")));

  ASSERT_EQ(sql("INSERT INTO fleet_metadata(stream, device, tags, field, kind, states, position)"
                " VALUES ('socket', '', '[', 'e', 'state', NULL, 1),"
                " ('socket', 'x', '', 'e', 'junk', '[[', -1)"),
            200);
  EXPECT_EQ(listed(), before);
  EXPECT_TRUE(comes("/v1/status", "invalid cells in 2 rows"));
}

TEST(FieldMetadata, OneTokenChangesNothingForAnother) {
  using testing::HasSubstr;
  const test::TempDir folder;
  test::Member gateway(folder, test::lone_gateway(folder));
  DUNLIN_ASSERT_OK(gateway.start());
  const auto add_token = [&](const std::string& name) {
    const std::string printed = gateway.dunlin({"token", "add", name, "--write", "--read"}).text;
    const std::size_t at = printed.find("dunlin_");
    return "?p=" + printed.substr(at, printed.find('\n', at) - at);
  };
  const std::string first = add_token("first"), second = add_token("second");
  const auto post = [&](const std::string& path, const std::string& body) {
    const auto reply = test::http_post(gateway.http_port(), path, body).value();
    EXPECT_LT(reply.status, 300) << reply.body;
  };
  post("/api/v2/buckets" + first, R"({"name":"mine"})");
  post("/api/v2/buckets" + second, R"({"name":"junk"})");
  for (int i = 0; i < 100; ++i)
    post("/query" + second + "&q=CREATE+DATABASE+junk" + std::to_string(i), "");
  EXPECT_THAT(gateway.get("/query" + first + "&q=SHOW+DATABASES").body, HasSubstr(R"([["mine"]])"));

  const auto write = [&](const std::string& token, const std::string& in_degrees) {
    post(
        "/v1/readings" + token,
        R"({"stream":"mast","columns":["bearing","heading"],"rows":[[350,350],[30,30]],"units":{")" +
            in_degrees + R"(":"deg"}})");
  };
  write(first, "heading");
  write(second, "bearing");
  const std::string answer = gateway.get("/v1/series" + first + "&stream=mast&values=auto").body;
  EXPECT_THAT(answer,
              testing::ContainsRegex(R"("bearing",.*"time_mean".*"heading".*"circular_mean")"));
  EXPECT_THAT(answer, testing::Not(HasSubstr("warnings"))) << "a missing unit disagrees with none";
  EXPECT_THAT(gateway.get("/v1/fields" + first).body, HasSubstr(R"("deg","",)"));
}

}  // namespace
}  // namespace dunlin
