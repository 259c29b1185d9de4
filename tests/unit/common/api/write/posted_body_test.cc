#include "common/api/write/posted_body.h"

#include <gmock/gmock.h>

#include "tests/support/gzip.h"
#include "tests/support/listing_appender.h"
#include "tests/support/random_lines.h"

namespace dunlin::api {
namespace {

using testing::HasSubstr;
using testing::StartsWith;

const PostedBody::Options kWrite{.database = "d", .precision = "ns"};

// Returns the stored readings, and then the refused lines or the error.
std::string outcome(std::string_view text, PostedBody::Options options = kWrite,
                    std::size_t piece = 1 << 30, test::ListingAppender appender = {}) {
  const auto body = PostedBody::open(appender, std::move(options));
  if (!body.ok()) return body.error().message();
  for (bool last = false; !last; text.remove_prefix(std::min(piece, text.size()))) {
    last = text.size() <= piece;
    if (const Result<void> fed = (*body)->feed(text.substr(0, piece), last); !fed.ok())
      return appender.lines() + fed.error().message();
  }
  std::string out = appender.lines();
  for (const auto& [line, error] : (*body)->counts().errors) out += "!" + std::to_string(line);
  return out;
}

TEST(PostedBody, PiecesAndGzipChangeNothing) {
  const std::string text =
      "# comment\n  a t=1.5 1000\r\n\nb s=\"two\nlines, \\\"quoted\\\"\n\",u=\"\n\" 2000\n"
      "a t=\"open 3000\na t= 4000\na t=\"x\" 5000\na t=" +
      std::string(70'000, '1') + "\na t=7i,u=oops 7000\na t=8 8000";
  const std::string wanted =
      "a@1 _db=d t=15e-1\na@5 _db=d t=x\na@7 _db=d t=7\na@8 _db=d t=8\n"
      "b@2 _db=d s=two\nlines, \"quoted\"\n u=\n\n!8!9!11!12";
  PostedBody::Options compressed = kWrite;
  compressed.gzip = true;
  for (const std::size_t piece : {7U, 4096U, 1U << 20}) {
    EXPECT_EQ(outcome(text, kWrite, piece), wanted) << piece;
    EXPECT_EQ(
        outcome(test::gzip(text.substr(0, 9)) + test::gzip(text.substr(9)), compressed, piece),
        wanted);
  }
  const std::string bytes = test::gzip("a t=1 1000\na t=22222 2000");
  EXPECT_THAT(outcome(bytes.substr(0, bytes.size() - 12), compressed), HasSubstr("incomplete"));
  EXPECT_THAT(outcome(bytes.substr(0, bytes.size() - 12), compressed),
              testing::Not(HasSubstr("t=2")));
  EXPECT_THAT(outcome("a t=1", compressed), StartsWith("malformed"));
  std::string damaged = bytes;
  damaged[damaged.size() - 6] ^= 1;  // the checksum
  EXPECT_THAT(outcome(damaged, compressed, 4), HasSubstr("corrupt: the gzip data is damaged"));
}

TEST(PostedBody, PointsKeepTheirNanosecondsAndTheNameOfTheirMeasurement) {
  EXPECT_EQ(outcome("a,_device=x v=1 1000"), "!1");
  EXPECT_EQ(outcome("% v=1 1001\n% v=2 -1\nW\\ h,_db=d v=3 1000\n% _ns=1i 5\n%,_db=e v=1\n% v=NaN"),
            "%@1 _db=d _ns=1 v=1\n%@-1 _db=d _ns=999 v=2\nW h@1 _db=d v=3\n!4!5!6");
  EXPECT_EQ(outcome("% v=1 1001", {.precision = "ns"}), "_@1 v=1\n");
  EXPECT_EQ(outcome(std::string(129, 'm') + " v=1"), "!1");
}

TEST(PostedBody, AReadingWithTooMuchTextIsRefusedWhole) {
  const std::string half = '"' + std::string(9000, 'x') + '"';
  const std::string lines = "a n=1,s=" + half + ",t=" + half + " 1000\na n=2 2000";
  EXPECT_EQ(outcome(lines), "a@2 _db=d n=2\n!1");
  EXPECT_EQ(outcome(lines, {.json = true, .precision = "ns", .import = 1}), "a@2 n=2\n!1");
  PostedBody::Options all_or_none = kWrite;
  all_or_none.all_or_none = true;
  EXPECT_EQ(outcome(lines, all_or_none), "!1");
  EXPECT_THAT(outcome(R"([{"n": 2}, {"n": 1, "s": )" + half + R"(, "t": )" + half + "}]",
                      {.json = true, .json_settings = {{"stream", "a"}}}),
              StartsWith("too_large: the reading has more than 16 KiB of text"));
}

TEST(PostedBody, NobodyCanWriteTheReportsOfADevice) {
  EXPECT_EQ(outcome("@reports kind=\"update\""), "!1");
  EXPECT_THAT(outcome(R"({"stream": "@reports", "columns": ["_db", "kind"], "tags": ["_db"],
                          "rows": [["d", "update"]]})",
                      {.json = true}),
              HasSubstr("does not begin with @"));
}

TEST(PostedBody, TheNameOfAFieldDoesNotDependOnTheOtherLines) {
  EXPECT_EQ(outcome("k,x=a v=1 1000\nk x=2 2000\nk,x=a x=3 3000"),
            "k@1 _db=d v=1 x=a\nk@2 _db=d x=2\nk@3 _db=d x=a x::field=3\n");
}

TEST(PostedBody, TheNewFieldsOfOneBodyShareADefinition) {
  std::string text;
  for (int i = 0; i < 3 * 250; ++i)
    text += "m" + std::to_string(i % 3) + " f" + std::to_string(i) + "=1 1000\n";
  test::ListingAppender appender;
  const auto body = *PostedBody::open(appender, kWrite);
  ASSERT_TRUE(body->feed(text, true).ok());
  EXPECT_EQ(body->counts().stored, 750U);
  EXPECT_EQ(appender.batches, 3);
}

TEST(PostedBody, SmallBatchesGrowOverThePiecesOfABodyWithinBounds) {
  test::ListingAppender appender;
  const auto body = *PostedBody::open(appender, kWrite);
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(body->feed("rare v=1 1000\n", false).ok());
  EXPECT_EQ(appender.batches, 0);
  std::string busy, scattered;
  for (int i = 0; i < 5000; ++i) busy += "busy v=1 1000000000\n";
  for (int i = 0; i < 11; ++i) ASSERT_TRUE(body->feed(busy, false).ok());
  EXPECT_THAT(appender.streams["rare"], StartsWith("rare@1")) << "after 1 MiB";
  for (int i = 0; i < 5000; ++i) scattered += "m" + std::to_string(i % 100) + " v=1 1000\n";
  ASSERT_TRUE(body->feed(scattered, false).ok());
  EXPECT_THAT(appender.streams["m0"], StartsWith("m0@1")) << "beyond 128 KiB";
}

// Describes all batches and answers of some random requests.
std::vector<std::string> random_requests(std::uint64_t seed, std::size_t cache_bytes) {
  struct Recorder final : feature::Appender {
    Now now() override { return {1'800'000'000'000'000, provisional}; }
    Result<void> check_tags(const feature::PostedReadings&) override { return {}; }
    Result<void> check_room() override { return {}; }
    Result<void> flush() override { return {}; }
    Result<std::size_t> append(feature::PostedReadings posted) override {
      said.push_back(posted.token +
                     test::batch_text(posted.schema, posted.rows, posted.provisional));
      if (posted.token == "guest" && posted.schema.name == "air")
        return {Errc::invalid_argument, "not for this token"};
      return posted.rows.size();
    }
    bool provisional = false;
    std::vector<std::string> said;
  } appender;
  const test::CacheBound bound(cache_bytes);
  test::RandomLines lines(seed);
  for (int request = 0; request < 8; ++request) {
    appender.provisional = lines.one_in(4);
    const auto body = *PostedBody::open(appender, {.database = lines.pick({"", "d", "d", "e"}),
                                                   .precision = lines.pick({"", "ns", "s", "m"}),
                                                   .all_or_none = lines.one_in(10),
                                                   .token = lines.pick({"", "owner", "guest"})});
    const std::string text = lines.text(150);
    const std::size_t cut = text.size() / 3;
    EXPECT_TRUE(body->feed(text.substr(0, cut), false).ok());
    EXPECT_TRUE(body->feed(text.substr(cut), true).ok());
    const PostedBody::Counts& counts = body->counts();
    appender.said.push_back(std::to_string(counts.stored) + " " + std::to_string(counts.refused));
    for (const auto& [line, error] : counts.errors)
      appender.said.push_back(std::to_string(line) + ": " + error);
  }
  return appender.said;
}

TEST(PostedBody, TheCacheOfSeriesChangesNoBatchAndNoAnswer) {
  for (std::uint64_t seed = 1; seed <= 30; ++seed) {
    const std::vector<std::string> without = random_requests(seed, 0);
    for (const std::size_t bytes : {400U, 1U << 20})
      ASSERT_THAT(random_requests(seed, bytes), testing::ElementsAreArray(without)) << seed;
  }
}

TEST(PostedBody, RefusesJsonThatWouldTakeTheStackOrMuchTime) {
  const PostedBody::Options options{.json = true, .json_settings = {{"stream", "j"}}};
  const std::string deep = std::string(100'000, '[') + std::string(100'000, ']');
  EXPECT_THAT(outcome(R"({"a":)" + deep + R"(,"b":1,"c":2})", options), HasSubstr("nested"));
  std::string wide = "{";
  for (int i = 0; i < 20'000; ++i) wide += '"' + std::to_string(i) + "\":1,";
  EXPECT_THAT(outcome(wide + R"("a":1})", options), HasSubstr("members"));
}

TEST(PostedBody, ThePrecisionHoldsForThePresentTimeToo) {
  EXPECT_EQ(outcome("a v=1 2\na v=2\na v=3 99999999999", {.precision = "h"}),
            "a@7200000000 v=1\na@1800000000000000 v=2\n!3");
  EXPECT_EQ(outcome("a v=1", {.precision = "ms"}), "a@1800000000123000 v=1\n");
  EXPECT_THAT(outcome("a v=1", {.precision = "days"}), HasSubstr("invalid precision"));
}

TEST(PostedBody, ARefusedBatchLosesOnlyTheLinesAtFault) {
  EXPECT_EQ(outcome("a surplus=1 1000\na v=2 2000"), "a@2 _db=d v=2\n!0");
}

TEST(PostedBody, AFullDiskIsAnErrorOfTheRequest) {
  test::ListingAppender full;
  full.failure = {Errc::storage_full, "full"};
  EXPECT_THAT(outcome("a v=1\nbad", kWrite, 3, full), StartsWith("storage_full"));
  std::swap(full.failure, full.room);
  EXPECT_THAT(outcome("a v=1", {.json = true}, 3, full), StartsWith("storage_full"));
  EXPECT_THAT(outcome("a v=1", kWrite, 3, full), StartsWith("a@")) << "only imports must wait";
}

TEST(PostedBody, TakesPlainJsonWithTheKeysOfAnInput) {
  const auto post = [](const std::string& text, decltype(http::Request::query) settings) {
    return outcome(text, {.json = true, .json_settings = std::move(settings)}, 5);
  };
  EXPECT_EQ(
      post(R"( [{"time": "2026-01-01T01:00:00+01:00", "t": 1}, {"time": 1767225601, "t": 2}])",
           {{"stream", "air"}}),
      "air@1767225600000000 t=1.000000\nair@1767225601000000 t=2.000000\n");
  EXPECT_EQ(post(R"({"at": "01.01.2026 01:00", "room": 7, "rows": 1})",
                 {{"stream", "air"},
                  {"time", "at"},
                  {"time_format", "%d.%m.%Y %H:%M"},
                  {"timezone", "Europe/Berlin"},
                  {"tags", "room"}}),
            "air@1767225600000000 room=7 rows=1.000000\n");
  EXPECT_EQ(post(R"({"stream": "air", "tags": {"room": "a"}, "fields": {"on": true}})", {}),
            "air@1800000000123456 on=true room=a\n");
  EXPECT_EQ(post(R"({"stream": "air", "columns": ["t"], "rows": [[1]]})", {}),
            "air@1800000000123456 t=1\n");
  EXPECT_THAT(post(R"({"t": 1})", {}), HasSubstr("name the stream"));
  EXPECT_THAT(post(R"([{"t": 1}, {"time": "noon", "t": 1}])", {{"stream", "air"}}),
              StartsWith("invalid_argument"));
  EXPECT_THAT(post("{}", {{"stream", "air"}, {"timezone", "Mars"}}), HasSubstr("timezone"));
}

TEST(PostedBody, NeitherStoresNorQuotesAForm) {
  const PostedBody::Options json{.lines = false, .json = true, .json_settings = {{"stream", "s"}}};
  const std::string form = "PASSKEY=hunter2&dateutc=2026-03-02 08:00:00&tempf=41";
  EXPECT_EQ(outcome(form), "!1");
  EXPECT_THAT(outcome(form, json), StartsWith("malformed: this is a form"));
  EXPECT_THAT(outcome("tempf=41", json), StartsWith("invalid_argument"));
  EXPECT_THAT(outcome("\"a=1&b=2\"", json), StartsWith("s@"));
  EXPECT_EQ(outcome("a=b u=\"x&y=1\" 1000"), "a=b@1 _db=d u=x&y=1\n");
}

TEST(PostedBody, OnlyTagsKeepABackslashBeforeAQuote) {
  EXPECT_EQ(outcome(R"(p\"m,t\"=v\" f\"=5,g\\"=6 1000)"), R"(p"m@1 _db=d f"=5 g\"=6 t\"=v\")"
                                                          "\n");
}

}  // namespace
}  // namespace dunlin::api
