// Asks /v1/series by tag about readings that the gateway, an output, or each of them partly has.
#include "tests/interop/engines/fed_by_gateway.h"
#include "tests/support/clickhouse.h"
#include "tests/support/postgres.h"

namespace dunlin::test {
namespace {

class HistoryByTag : public FedByGateway {
 protected:
  using TagValues = std::map<std::string, std::string>;
  struct Written {
    std::string device;
    TagValues tags;
    std::int64_t second = 0, n = 0;
  };
  struct Question {
    std::multimap<std::string, std::string> where = {};
    std::optional<std::vector<std::string>> group_by = {};
    bool by_device = false;
    std::string device = {};
  };
  // Maps the time, device and tags of a row to its count, minimum, maximum and mean.
  using Answer = std::map<std::string, std::vector<double>>;
  static constexpr std::int64_t kFirstSecond = 1'780'272'000;  // 2026-06-01

  // Makes an agent take readings with random tags in three minutes, several in each second.
  void take_readings(const Member& agent) {
    const std::vector<std::string> rooms{"hall", "it's", std::string(900, 'x')};
    constexpr int kWithField = 20;  // in the first readings, `room` is a field and not a tag
    std::string lines;
    for (int i = 0; i < 150; ++i) {
      Written reading{agent.name(), {}, kFirstSecond + pick(36) * 5, pick(1000)};
      if (i >= kWithField && pick(5) > 0)
        reading.tags["room"] = rooms[static_cast<std::size_t>(pick(3))];
      for (const char* const key : {"name", "time", "a.b"}) {
        if (pick(3) == 0) reading.tags[key] = std::to_string(pick(2));
      }
      lines += "air";
      for (const auto& [key, value] : reading.tags) lines += "," + key + "=" + value;
      lines += i < kWithField ? " room=\"hall\"," : " ";
      lines +=
          "n=" + std::to_string(reading.n) + "i " + std::to_string(reading.second) + "000000\n";
      written_.push_back(reading);
    }
    ASSERT_TRUE(agent.say(lines));
  }

  Answer expected(const Question& question) const {
    Answer answer;
    for (Written reading : written_) {
      std::set<std::string> unmet;
      for (const auto& [key, value] : question.where) unmet.insert(key);
      for (const auto& [key, value] : question.where) {
        if ((reading.tags.contains(key) ? reading.tags[key] : "") == value) unmet.erase(key);
      }
      if (!unmet.empty() || (!question.device.empty() && question.device != reading.device))
        continue;
      std::erase_if(reading.tags, [&](const auto& tag) {
        return question.group_by && std::ranges::count(*question.group_by, tag.first) == 0;
      });
      nlohmann::json device;
      if (!question.group_by || question.by_device) device = reading.device;
      const auto n = static_cast<double>(reading.n);
      std::vector<double>& row =
          answer[nlohmann::json::array({reading.second / 60 * 60'000'000, device, reading.tags})
                     .dump()];
      if (row.empty()) row = {0, n, n, 0};
      row = {row[0] + 1, std::min(row[1], n), std::max(row[2], n), row[3] + n};
    }
    for (auto& [key, row] : answer) row[3] /= row[0];
    return answer;
  }

  Answer answered(const Question& question) const {
    std::string path = "/v1/series?stream=air&fields=n&bucket=1m&values=count,min,max,mean";
    for (const auto& [key, value] : question.where) path += "&tag." + key + "=" + value;
    if (question.group_by) path += "&group_by=";
    for (const std::string& key : question.group_by.value_or(std::vector<std::string>()))
      path += (path.ends_with('=') ? "" : ",") + key;
    if (question.by_device) path += "&by_device=true";
    if (!question.device.empty()) path += "&device=" + question.device;
    const nlohmann::json json = gateway_->get_json(path);
    EXPECT_TRUE(json.contains("rows") && warnings_in(json).empty()) << path << ": " << json;
    Answer answer;
    for (const nlohmann::json& row : json.value("rows", nlohmann::json::array())) {
      const auto tags = nlohmann::json::parse(row[8].get<std::string>());
      std::vector<double>& values = answer[nlohmann::json::array({row[0], row[2], tags}).dump()];
      for (std::size_t i = 4; i < 8; ++i) values.push_back(row[i].get<double>());
    }
    return answer;
  }

  void expect_right_answers() const {
    using Keys = std::vector<std::string>;
    const std::vector<Question> questions{
        {},
        {.where = {{"room", "hall"}}},
        {.where = {{"room", "it's"}, {"room", ""}, {"name", "1"}}},
        {.where = {{"room", std::string(900, 'x')}}, .group_by = Keys{"time"}},
        {.where = {{"a.b", "0"}}, .device = "south"},
        {.group_by = Keys{"room"}},
        {.group_by = Keys{"time", "a.b"}, .by_device = true},
        {.group_by = Keys{}}};
    for (std::size_t i = 0; i < questions.size(); ++i)
      EXPECT_EQ(answered(questions[i]), expected(questions[i])) << "question " << i;
  }

  void expect_same_past_everywhere() const {
    const auto post = [this](const char* path, const std::string& body) {
      return http_post(gateway_->http_port(), path, body).value().body;
    };
    using testing::HasSubstr;
    const std::string sql = "SELECT sum(n) FROM stream_air('1m', 'count')";
    EXPECT_THAT(post("/v1/sql", nlohmann::json{{"sql", sql}}.dump()), HasSubstr("[[300]]"));
    EXPECT_THAT(gateway_
                    ->get("/query?db=dunlin&q=SELECT+count(n)+FROM+air+WHERE+time>0"
                          "+AND+time<now()+GROUP+BY+time(100000001m)")
                    .body,
                HasSubstr(",300]]"));
    EXPECT_THAT(gateway_->dunlin({"reading", "export", "air", "--every", "1m"}).text,
                HasSubstr("south,"));
    EXPECT_THAT(gateway_->dunlin({"sql", sql}).text, HasSubstr("300"));
    EXPECT_THAT(warnings_in(gateway_->get_json("/v1/series?stream=air&bucket=1m&values=median")),
                HasSubstr("Retention has"));
  }

  void restart_gateway(const std::string& track_keys) {
    ASSERT_EQ(gateway_->stop(), 0);
    gateway_->configure([&](Member::Options& options) { options.track_keys = track_keys; });
    DUNLIN_ASSERT_OK(gateway_->start());
    ASSERT_TRUE(await_metric("up", 1));
  }

  void expect_history(const EngineServer& server) {
    start_fleet(server.sink_keys() + "devices = \"!west\"\n");
    Member &south = fleet_->add_agent("south"), &west = fleet_->add_agent("west");
    DUNLIN_ASSERT_OK(fleet_->start());
    take_readings(*agent_);
    take_readings(south);
    ASSERT_TRUE(await_metric("readings_total", 300));
    {
      SCOPED_TRACE("both have all readings");
      expect_right_answers();
    }
    restart_gateway("max_age = \"1s\"\n");
    ASSERT_TRUE(eventually([&] { return gateway_->readings() == 0; }, std::chrono::seconds(60)));
    {
      SCOPED_TRACE("only the output has the readings");
      expect_right_answers();
      expect_same_past_everywhere();
    }
    restart_gateway("");
    take_readings(west);
    ASSERT_TRUE(eventually([&] { return gateway_->readings() == 150; }));
    SCOPED_TRACE("only the gateway has a third device");
    expect_right_answers();
  }

 private:
  std::int64_t pick(std::uint32_t choices) {
    return static_cast<std::int64_t>(random_() % choices);
  }

  std::mt19937 random_{1};
  std::vector<Written> written_;
};

TEST_F(HistoryByTag, PostgresAnswersAsTheGatewayDid) {
  PostgresServer server;
  DUNLIN_START_ENGINE(server);
  expect_history(server);
}

TEST_F(HistoryByTag, ClickHouseAnswersAsTheGatewayDid) {
  ClickHouseServers servers(ClickHouseServers::Shape::two_shards, "settle = \"2s\"\n");
  DUNLIN_START_ENGINE(servers);
  expect_history(servers);
}

}  // namespace
}  // namespace dunlin::test
