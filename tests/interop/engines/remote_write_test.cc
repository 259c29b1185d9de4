#include "tests/interop/engines/fed_by_gateway.h"
#include "tests/support/sample_server.h"

namespace dunlin::test {
namespace {

void expect_samples_once(const std::string& program, int rounds) {
  SampleServer server(
      {program, program == "prometheus" ? "settle = \"2s\"\n" : "settle = \"20s\"\n"});
  DUNLIN_START_ENGINE(server);
  expect_exactly_once(server, rounds);
}

TEST(RemoteWrite, PrometheusHasEachSampleOnceAfterKillsAndARestore) {
  expect_samples_once("prometheus", 3);
}

TEST(RemoteWrite, VictoriaMetricsHasEachSampleOnceAfterKillsAndARestore) {
  expect_samples_once("victoria-metrics", 3);
}

TEST(RemoteWrite, PrometheusHasEachSampleOnceAfterALongSeriesOfFaults) {
  expect_samples_once("prometheus", 18);
}

TEST(RemoteWrite, VictoriaMetricsHasEachSampleOnceAfterALongSeriesOfFaults) {
  expect_samples_once("victoria-metrics", 12);
}

class RemoteWriteSink : public FedByGateway {
 protected:
  // Returns the values of all series of a selector, with a space after each.
  std::string values(const std::string& selector) const {
    std::string text;
    for (const nlohmann::json& series : server_.series(selector))
      for (const nlohmann::json& sample : series["values"])
        text += sample[1].get<std::string>() + " ";
    return text;
  }
  std::string at(std::int64_t seconds) const {
    return " " + std::to_string(hour_ago_ + 3600 + seconds) + "000000\n";
  }
  SampleServer server_{{"prometheus", "settle = \"2s\"\n"}};
};

TEST_F(RemoteWriteSink, LabelsSeriesAndMarksLateReadingsBesideThem) {
  DUNLIN_START_ENGINE(server_);
  start_fleet(server_.sink_keys());
  post({{"stream", "air"},
        {"columns", {"time", "t", "door", "note"}},
        {"units", {{"t", "Cel"}}},
        {"rows",
         {{(hour_ago_ + 3600) * 1'000'000, 21.5, true, "text"},
          {hour_ago_ * 1'000'000, -3.25, nullptr, nullptr}}}});
  EXPECT_SOON(values("dunlin_reading{field='t'}"), "-3.25 21.5 ");
  EXPECT_EQ(server_.series("dunlin_reading{field='t'}")[0]["metric"],
            nlohmann::json({{"__name__", "dunlin_reading"},
                            {"field", "t"},
                            {"name", "north"},
                            {"node", agent_->node()},
                            {"stream", "air"},
                            {"unit", "Cel"}}));
  EXPECT_EQ(values("dunlin_reading{field!='t'}"), "1 ");
  EXPECT_EQ(server_.series("dunlin_reading_late")[0]["values"],
            nlohmann::json::array({{hour_ago_, "1"}}));
}

TEST_F(RemoteWriteSink, TagsBecomeLabelsAndKeepSeriesWithTheSameTimeApart) {
  DUNLIN_START_ENGINE(server_);
  start_fleet(server_.sink_keys());
  ASSERT_TRUE(agent_->say("air room=7i,n=3i" + at(0)) && await_metric("readings_total", 1));
  ASSERT_TRUE(agent_->say(
      "air,room=hall n=1i" + at(0) + "air,room=loft n=2i" + at(0) + "air,room=hall n=4i" +
      at(-600) + "sea,name=a,node=b,device=c,time=d,a-b=e,a_b=f,1=g,__name__=h n=5i" + at(0)));
  EXPECT_SOON(values("dunlin_reading{stream='sea'}"), "5 ");
  EXPECT_SOON(values("dunlin_reading{room='hall'}"), "4 1 ");
  EXPECT_EQ(values("dunlin_reading{room='loft'}"), "2 ");
  EXPECT_EQ(values("dunlin_reading{stream='air',room='',field='n'}"), "3 ");
  EXPECT_EQ(values("dunlin_reading{field='room'}"), "7 ");
  EXPECT_EQ(values("dunlin_reading_late{room='hall'}"), "1 ");
  // The hashes begin those that `printf tag__NAME | sha256sum` prints.
  EXPECT_EQ(server_.series("dunlin_reading{stream='sea'}")[0]["metric"],
            nlohmann::json({{"__name__", "dunlin_reading"},
                            {"field", "n"},
                            {"name", "north"},
                            {"node", agent_->node()},
                            {"stream", "sea"},
                            {"name__tag", "a"},
                            {"node__tag", "b"},
                            {"device", "c"},
                            {"time", "d"},
                            {"tag__a_b__de0e45c6a1", "e"},
                            {"a_b", "f"},
                            {"tag__1__40de0bfc05", "g"},
                            {"tag____name____ad42eadb30", "h"}}));
  EXPECT_EQ(sink_metric(*gateway_, "refused_readings_total"), 0);
}

TEST_F(RemoteWriteSink, KnownSeriesGoOnWhileATagDiffersInEachReading) {
  DUNLIN_START_ENGINE(server_);
  start_fleet(server_.sink_keys() + "series_per_device = 10\n");
  const auto flood = [&](int from) {
    std::string lines;
    for (int i = from; i < from + 100; ++i)
      lines += "cars,lane=" + std::to_string(i % 2) + ",plate=" + std::to_string(i) + " n=1i\n";
    return agent_->say(lines);
  };
  ASSERT_TRUE(agent_->say("cars,lane=bus n=1i" + at(0)) && await_metric("readings_total", 1));
  ASSERT_TRUE(flood(0) && await_metric("refused_readings_total", 92));
  EXPECT_THAT(gateway_->dunlin({"status"}).text,
              testing::HasSubstr("the stream cars of north, whose tag plate has the most values"));
  ASSERT_EQ(gateway_->stop(), 0);
  DUNLIN_ASSERT_OK(gateway_->start());
  ASSERT_TRUE(flood(100) && await_metric("refused_readings_total", 100));
  ASSERT_TRUE(agent_->say("cars,lane=bus n=2i" + at(1) + "air,room=hall n=3i" + at(1)));
  EXPECT_SOON(values("dunlin_reading{lane='bus'}") + values("dunlin_reading{room='hall'}"),
              "1 2 3 ");
  EXPECT_EQ(server_.series("dunlin_reading").size(), 10U);
}

TEST_F(RemoteWriteSink, VictoriaMetricsKeepsSeriesApartThatDifferInTheirFortiethTag) {
  server_.options = {"victoria-metrics"};
  DUNLIN_START_ENGINE(server_);
  start_fleet(server_.sink_keys());
  std::string series = "air";
  for (int i = 10; i < 49; ++i) series += ",t" + std::to_string(i) + "=v";
  ASSERT_TRUE(agent_->say(series + ",z=a n=0i" + at(-60) + series + ",z=b n=1i" + at(-60)));
  EXPECT_SOON(values("dunlin_reading{t10='v',more__tags=~'.*z.:.a.*'}") +
                  values("dunlin_reading{t10='v',more__tags=~'.*z.:.b.*'}"),
              "0 1 ");
}

TEST_F(RemoteWriteSink, RefusesOnlyTheBadSamplesAndBoundsTheSeriesOfADevice) {
  DUNLIN_START_ENGINE(server_);
  start_fleet(server_.sink_keys() + "series_per_device = 4\n");
  ASSERT_TRUE(agent_->say("air n=0i" + at(0)));
  ASSERT_TRUE(await_metric("readings_total", 1));
  // The sink must refuse 302 of the next readings: 300 are too old, one is in the future, and one
  // has the same time as another value.
  std::string lines = "air n=1i" + at(-600) + "air n=-1i" + at(3600);
  for (int i = 0; i < 300; ++i) lines += "air n=-1i" + at(-2 * 86'400 - i);
  ASSERT_TRUE(agent_->say(lines + "air n=2i" + at(1) + "air n=-1i" + at(1)));
  EXPECT_TRUE(await_metric("refused_readings_total", 302));
  EXPECT_SOON(values("dunlin_reading"), "1 0 2 ");

  for (int i = 0; i < 10; ++i) ASSERT_TRUE(agent_->say("flood" + std::to_string(i) + " x=7i\n"));
  ASSERT_TRUE(agent_->say("air n=3i" + at(2)));
  EXPECT_SOON(values("dunlin_reading"), "1 0 2 3 7 7 ");
  EXPECT_TRUE(await_metric("refused_readings_total", 310));
  EXPECT_EQ(sink_metric(*gateway_, "refused_readings_total"), 310);
  EXPECT_THAT(gateway_->dunlin({"sink", "list"}).text,
              testing::HasSubstr("310 readings were refused"));
  ASSERT_EQ(gateway_->stop(), 0);
  gateway_->configure([&](auto& options) {
    options.more = options.more.substr(0, options.more.find("query.url"));
  });
  DUNLIN_ASSERT_OK(gateway_->start());
  ASSERT_TRUE(await_metric("up", 1));
  const auto check = gateway_->dunlin({"sink", "check"});
  EXPECT_EQ(check.code, 1);
  EXPECT_THAT(check.text, testing::HasSubstr("refused 310 readings"));
}

TEST_F(RemoteWriteSink, TakesRepeatedPointsAndGoesOnAfterManyRefusedCorrections) {
  DUNLIN_START_ENGINE(server_);
  start_fleet(server_.sink_keys());
  const auto rooms = [&](const std::string& fields) {
    std::string lines;
    for (int i = 0; i < 300; ++i)
      lines += "air,_db=home,room=" + std::to_string(i) + " " + fields + at(-9);
    return lines;
  };
  const std::string time = std::to_string(hour_ago_ + 3600) + "000000005\n";
  ASSERT_TRUE(write("sea n=1i " + time + "sea n=2i " + time));
  EXPECT_SOON(values("dunlin_reading{stream='sea'}"), "2 ");
  ASSERT_TRUE(agent_->say(rooms("n=1i")) && await_metric("readings_total", 302));
  ASSERT_TRUE(agent_->say(rooms("n=1i")) && await_metric("readings_total", 602));
  EXPECT_EQ(sink_metric(*gateway_, "refused_readings_total"), 0);
  ASSERT_TRUE(agent_->say(rooms("n=2i")) && await_metric("refused_readings_total", 300));
  ASSERT_TRUE(agent_->say("air,_db=home,room=7 n=3i" + at(0)));
  EXPECT_SOON(values("dunlin_reading{room='7'}"), "1 3 ");
}

TEST_F(RemoteWriteSink, OldReadingsWaitUntilPrometheusTakesSamplesOutOfOrder) {
  server_.options.window = "0s";
  DUNLIN_START_ENGINE(server_);
  start_fleet(server_.sink_keys());
  ASSERT_TRUE(await_metric("up", 1));
  ASSERT_TRUE(agent_->say("air n=0i" + at(-7200)));
  EXPECT_TRUE(await_log("set storage.tsdb.out_of_order_time_window"));
  server_.kill(0);
  gateway_->kill();
  server_.options.window = "1d";
  DUNLIN_ASSERT_OK(server_.start());
  DUNLIN_ASSERT_OK(gateway_->start());
  EXPECT_EQ(await_numbers(server_, 1), "");
}

TEST_F(RemoteWriteSink, TwoGatewaysShareTheWorkAndOneTakesOver) {
  DUNLIN_START_ENGINE(server_);
  start_fleet(server_.sink_keys());
  Member& second = fleet_->add_gateway({.name = "second", .more = sink_section(server_)});
  for (int i = 0; i < 19; ++i) fleet_->add_agent("device-" + std::to_string(i));
  DUNLIN_ASSERT_OK(fleet_->start());
  ASSERT_TRUE(await_metric("gateways", 2) &&
              eventually([&] { return sink_metric(second, "gateways") == 2; }));
  int n = 0;
  const auto each_counts = [&] {
    for (const auto& agent : fleet_->agents()) {
      count(n, n + 5, agent.get());
      n += 5;
    }
    return await_numbers(server_, n);
  };
  ASSERT_EQ(each_counts(), "");
  // Each gateway learns that all is delivered, though it has sent only a part.
  for (const Member* const gateway : {gateway_, &second}) {
    EXPECT_TRUE(eventually([&] {
      int delivered = 0;
      for (const nlohmann::json& row :
           gateway->get_json("/v1/sinks/check?name=store").value("rows", nlohmann::json()))
        delivered += row[1].get<int>();
      return delivered == n;
    }));
    EXPECT_LT(sink_metric(*gateway, "readings_total"), n);
  }
  second.kill();
  EXPECT_EQ(each_counts(), "");
}

TEST_F(RemoteWriteSink, StaysDownWhileQueriesGoToAnotherServer) {
  SampleServer other({"prometheus"});
  DUNLIN_START_ENGINE(server_);
  DUNLIN_START_ENGINE(other);
  const std::string keys = server_.sink_keys(), wrong = other.sink_keys();
  start_fleet(keys.substr(0, keys.find("query.url")) + wrong.substr(wrong.find("query.url")) +
              "settle = \"2s\"\n");
  ASSERT_TRUE(await_log("query.url does not show"));
  ASSERT_TRUE(await_metric("failures_total", 3));
  EXPECT_EQ(sink_metric(*gateway_, "up"), 0);
}

TEST_F(RemoteWriteSink, SendsOnlyWhatARestoreLostAlsoWithoutSeeingAnError) {
  DUNLIN_START_ENGINE(server_);
  start_fleet(server_.sink_keys());
  const auto markers_pass = [&] {
    const auto markers = [&] {
      return std::ranges::count(values("dunlin_sink_marker_seconds"), ' ');
    };
    return eventually([&, enough = markers() + 10] { return markers() >= enough; },
                      std::chrono::seconds(60));
  };
  count(0, 100);
  ASSERT_TRUE(await_metric("readings_total", 100) && markers_pass());
  DUNLIN_ASSERT_OK(server_.backup());
  count(100, 110);
  ASSERT_TRUE(await_metric("readings_total", 110) && markers_pass());
  gateway_->process().kill(SIGSTOP);
  DUNLIN_ASSERT_OK(server_.restore());
  gateway_->process().kill(SIGCONT);
  EXPECT_EQ(await_numbers(server_, 110), "");
  EXPECT_SOON(std::to_string(std::lround(sink_metric(*gateway_, "readings_total"))), "120");
}

}  // namespace
}  // namespace dunlin::test
