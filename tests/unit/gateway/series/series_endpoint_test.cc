#include "gateway/series/series_endpoint.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>

#include "common/api/status/quota_watch.h"
#include "tests/support/compaction.h"
#include "tests/support/eventually.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::gateway {
namespace {

using nlohmann::json;
using storage::fleet::integers;
using storage::fleet::Origin;

class SeriesEndpoint : public storage::fleet::FleetTest {
 protected:
  static constexpr std::int64_t kHour = 3'600'000'000;
  static constexpr std::int64_t kNoon = 1'767'268'800'000'000;  // 2026-01-01T12:00:00Z

  SeriesEndpoint() : first_(*store_, 1), second_(*store_, 2), queries_(path_) {
    for (Origin* origin : {&first_, &second_}) {
      origin->define(1, 1, {"air", {{"t", FieldType::int64, "Cel", 0}}});
      const std::int64_t more = origin == &first_ ? 0 : 100;
      origin->append({integers(1, {{kNoon, {1 + more}}, {kNoon + kHour / 2, {3 + more}}})});
      origin->append({integers(1, {{kNoon + 2 * kHour, {5 + more}}})});
      origin->flush();
    }
  }
  http::Response ask(std::multimap<std::string, std::string> query) {
    if (!query.contains("stream")) query.emplace("stream", "air");
    return whole(answer_series(queries_, {.query = std::move(query)}));
  }
  static http::Response whole(const http::Response& first) {
    if (!first.deferred) return first;
    http::Response response;
    using End = http::Deferred::Output::End;
    for (End end = End::not_yet; end == End::not_yet;) {
      // Queries have a low priority, so they wait long on a busy machine.
      if (!test::eventually([&] { return first.deferred->has_output(); }, std::chrono::minutes(2)))
        return {.status = 0};
      http::Deferred::Output output = first.deferred->take();
      if (output.head) response = *output.head;
      response.body += output.body;
      end = output.end;
    }
    return response;
  }
  // Returns the hour, the node and the mean of each row.
  std::string rows(std::multimap<std::string, std::string> query) {
    const http::Response response = ask(std::move(query));
    const json body = json::parse(response.body);
    if (response.status != 200) return body.value("detail", "");
    std::string out;
    for (const json& row : body["rows"]) {
      const bool first = row[1] == first_.node();
      out += std::to_string((row[0].get<std::int64_t>() - kNoon) / kHour) + (first ? "a" : "b") +
             std::to_string(row[5].get<int>()) + " ";
    }
    return out;
  }

  Origin first_, second_;
  api::Queries queries_;
};

TEST_F(SeriesEndpoint, SummarisesEachDevice) {
  EXPECT_EQ(rows({{"bucket", "1h"}, {"node", first_.node()}}), "0a2 2a5 ");
  const std::string both = rows({{"node", first_.node()}, {"node", second_.node()}});
  EXPECT_EQ(std::ranges::count(both, 'a'), 2);
  EXPECT_EQ(std::ranges::count(both, 'b'), 2);
  EXPECT_EQ(rows({{"bucket", "1d"}, {"node", second_.node()}}), "-12b103 ");
}

TEST_F(SeriesEndpoint, TheBucketAllHasExactlyTheRange) {
  const auto sum = [&](std::int64_t from, std::int64_t to) {
    const http::Response response = ask({{"bucket", "all"},
                                         {"values", "sum"},
                                         {"node", first_.node()},
                                         {"timezone", "Europe/Berlin"},
                                         {"from", std::to_string(from)},
                                         {"to", std::to_string(to)}});
    const json found = json::parse(response.body)["rows"];
    return found.size() == 1 ? found[0][4].get<int>() : -1;
  };
  EXPECT_EQ(sum(kNoon, kNoon + 2 * kHour), 9);
  EXPECT_EQ(sum(kNoon + 1, kNoon + 2 * kHour - 1), 3);
  EXPECT_EQ(ask({{"bucket", "all"}, {"fill", "null"}}).status, 400);
  EXPECT_EQ(ask({{"bucket", "all"}, {"values", "changes"}}).status, 400);
}

TEST_F(SeriesEndpoint, KeepsSeriesApartUnlessTheyAreGrouped) {
  const auto measure = [](Origin& origin,
                          const std::vector<std::tuple<const char*, const char*, int>>& readings) {
    origin.define(
        2, 1,
        {"rooms", {{"floor", FieldType::tag}, {"room", FieldType::tag}, {"t", FieldType::int64}}});
    Samples samples{.stream = 2, .boot = {}, .base = kNoon, .rows = Rows(3)};
    for (const auto& [floor, room, t] : readings) {
      samples.rows.begin_row(kNoon);
      samples.rows.add_text(floor);
      samples.rows.add_text(room);
      samples.rows.add_integer(t);
    }
    origin.append({samples});
    origin.flush();
  };
  measure(first_, {{"0", "hall", 10}, {"0", "freezer", -20}, {"", "shed", 5}});
  measure(second_, {{"0", "hall", 16}});
  using Lines = std::multiset<std::string>;
  const auto lines = [&](std::multimap<std::string, std::string> query) {
    query.emplace("stream", "rooms");
    const json body = json::parse(ask(std::move(query)).body);
    Lines found;
    for (const json& row : body.at("rows")) found.insert(row[8].get<std::string>() + row[5].dump());
    return found;
  };
  const std::string hall = R"({"floor":"0","room":"hall"})", shed = R"({"room":"shed"}5.0)";
  EXPECT_EQ(lines({}),
            (Lines{hall + "10.0", hall + "16.0", R"({"floor":"0","room":"freezer"}-20.0)", shed}));
  EXPECT_EQ(lines({{"tag.floor", ""}}), Lines{shed});
  EXPECT_EQ(lines({{"tag.room", "hall"}, {"tag.room", "shed"}, {"tag.floor", "0"}}),
            (Lines{hall + "10.0", hall + "16.0"}));
  EXPECT_EQ(lines({{"tag.room", "hall"}, {"group_by", "room,floor"}}), Lines{hall + "13.0"});
  EXPECT_EQ(lines({{"group_by", "floor"}}), (Lines{R"({"floor":"0"}2.0)", "{}5.0"}));
  EXPECT_EQ(lines({{"group_by", ""}, {"by_device", "true"}, {"tag.floor", "0"}}),
            (Lines{"{}-5.0", "{}16.0"}));
}

TEST_F(SeriesEndpoint, TakesTimesAsNumbersAndTexts) {
  const std::string node = first_.node();
  EXPECT_EQ(rows({{"node", node}, {"from", "2026-01-01T13:00Z"}}), "2a5 ");
  EXPECT_EQ(rows({{"node", node}, {"from", "2026-01-01 12:20"}, {"to", "2026-01-01 13:30"}}),
            "0a2 ")
      << "the hour that contains the start counts as a whole";
  EXPECT_EQ(rows({{"node", node}, {"to", std::to_string(kNoon + kHour)}}), "0a2 ");
}

TEST_F(SeriesEndpoint, GivesNoMorePointsThanWanted) {
  for (const char* const points : {"2", "3", "50"}) {
    const json body = json::parse(ask({{"points", points}, {"node", first_.node()}}).body);
    EXPECT_GE(body["rows"].size(), 1) << points;
    EXPECT_LE(body["rows"].size(), std::stoul(points)) << points;
  }
}

TEST_F(SeriesEndpoint, BeginsWithTheOldestSummary) {
  open_as_gateway();
  Origin third(*store_, 3);
  third.define(1, 1, {"air", {{"t", FieldType::int64, "Cel", 0}}});
  third.append({integers(1, {{kNoon - 100 * kHour, {7}}})});
  third.flush();
  ASSERT_TRUE(test::roll_up_until(*store_).ok());
  EXPECT_EQ(rows({{"node", third.node()}}), "-100b7 ");
  EXPECT_EQ(rows({{"node", third.node()}, {"points", "50"}}), "-102b7 ") << "buckets of 3 h";
}

TEST_F(SeriesEndpoint, WritesCsv) {
  const http::Response response =
      ask({{"format", "csv"}, {"node", first_.node()}, {"to", std::to_string(kNoon)}});
  EXPECT_EQ(response.content_type, "text/csv; charset=utf-8");
  EXPECT_EQ(response.body, "time,node,device,field,count,mean,min,max,tags\r\n" +
                               std::to_string(kNoon) + "," + first_.node() +
                               ",node,t,2,2.0,1.0,3.0,{}\r\n");
}

TEST_F(SeriesEndpoint, GivesTheValuesThatAreAskedFor) {
  const http::Response response = ask(
      {{"format", "csv"}, {"node", first_.node()}, {"bucket", "1d"}, {"values", "last,first,sum"}});
  EXPECT_EQ(response.body, "time,node,device,field,last,first,sum,tags\r\n" +
                               std::to_string(kNoon - 12 * kHour) + "," + first_.node() +
                               ",node,t,5,1,9.0,{}\r\n");
}

TEST_F(SeriesEndpoint, SumsTheIncreaseOfEachSeriesByLocalMonth) {
  const http::Response response = ask({{"format", "csv"},
                                       {"bucket", "1mo"},
                                       {"timezone", "Europe/Berlin"},
                                       {"group_by", ""},
                                       {"hold", "1h"},
                                       {"values", "increase,count,duration(3),percentile(0)"}});
  EXPECT_EQ(response.body,
            "time,node,device,field,increase,count,duration(3),percentile(0),tags\r\n" +
                std::to_string(kNoon - 13 * kHour) + ",,,t,8.0,6,3600.0,1.0,{}\r\n");
}

TEST_F(SeriesEndpoint, NamesEachError) {
  EXPECT_TRUE(rows({{"values", "mean,mode"}}).starts_with("'mode' is not an aggregate"));
  EXPECT_EQ(ask({{"timezone", "Atlantis"}}).status, 400);
  EXPECT_EQ(rows({{"fields", "x"}}), "the stream 'air' has no field 'x'");
  EXPECT_EQ(rows({{"points", "1"}}), "points must be a number from 2 to 10000");
  EXPECT_EQ(ask({{"bucket", "1h"}, {"points", "9"}}).status, 400);
  EXPECT_EQ(ask({{"format", "xml"}}).status, 400);
  EXPECT_EQ(ask({{"from", "noon"}}).status, 400);
}

TEST_F(SeriesEndpoint, HasNoRowLimit) {
  Origin third(*store_, 3);
  third.define(1, 1, {"air", {{"t", FieldType::int64, "Cel", 0}}});
  for (std::int64_t entry = 0; entry < 11; ++entry) {
    std::vector<storage::fleet::IntegerRow> readings;
    for (std::int64_t i = 0; i < 1000; ++i)
      readings.push_back({kNoon + (entry * 1000 + i) * 1'000'000, {i}});
    third.append({integers(1, readings)});
  }
  third.flush();
  const http::Request request{
      .query = {{"stream", "air"}, {"format", "csv"}, {"bucket", "1s"}, {"node", third.node()}}};
  const std::string at_once = whole(answer_series(queries_, request)).body;
  EXPECT_EQ(std::ranges::count(at_once, '\n'), 11'001) << at_once.substr(0, 300);

  const auto with_little_memory = [&](query::Reader& reader, http::Deferred& out,
                                      const std::stop_token& stop) {
    api::ResultStream result(query::RowWriter::Format::csv, out, stop);
    result.finish(send_series(request, reader, result, 6'000));
  };
  const std::string in_parts =
      whole(queries_.submit(api::QueryPool::Kind::chart, with_little_memory)).body;
  EXPECT_TRUE(in_parts == at_once) << in_parts.substr(0, 300);
}

TEST_F(SeriesEndpoint, OneRowCannotOutlastTheTimeLimitOrAStop) {
  query::Reader reader = query::Reader::open(path_).value();
  std::string sql = "SELECT 1";
  for (int i = 0; i < 1000; ++i) sql += ",regexp(?1,?2)";
  const SqlValues values{"(a?){45}b", std::string(200'000, 'a')};
  EXPECT_EQ(reader.query(sql, values, {.time_max = std::chrono::milliseconds(1)}).error().code,
            Errc::timeout);
  std::stop_source stop;
  reader.stop_at(stop.get_token());
  stop.request_stop();
  EXPECT_EQ(reader.query(sql, values).error().code, Errc::closed);
}

TEST_F(SeriesEndpoint, ANodeWithTooManyFieldsIsAProblem) {
  for (std::uint64_t id = 2; id < 10; ++id) {
    StreamSchema wide{"air", {}};
    for (std::uint64_t i = 0; i < 250; ++i)
      wide.fields.push_back({std::to_string(id * 250 + i), FieldType::int64, "", 0});
    second_.define(id, id, wide);
  }
  node::NodeReport report;
  api::QuotaWatch(path_).add_to(report);
  ASSERT_EQ(report.problems.size(), 1U);
  EXPECT_EQ(report.problems[0].node, second_.log().node);
}

}  // namespace
}  // namespace dunlin::gateway
