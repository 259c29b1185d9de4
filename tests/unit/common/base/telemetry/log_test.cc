#include "common/base/telemetry/log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <array>
#include <limits>
#include <nlohmann/json.hpp>
#include <string>
#include <thread>
#include <vector>

#include "tests/support/log_file.h"

namespace dunlin {
namespace {

constexpr std::int64_t kTime = 1'740'830'400'123'456;  // 2025-03-01T12:00:00.123456Z

std::string logfmt(telemetry::Fields fields) {
  const std::string line =
      telemetry::format_line(telemetry::Format::logfmt, kTime, telemetry::Level::warn, "e", fields);
  const std::string start = "time=2025-03-01T12:00:00.123Z level=warn event=e";
  EXPECT_EQ(line.substr(0, start.size()), start);
  return line.size() > start.size() ? line.substr(start.size() + 1) : "";
}

std::string json_text(std::string_view text) {
  const std::string line = telemetry::format_line(telemetry::Format::json, kTime,
                                                  telemetry::Level::info, "e", {{"v", text}});
  return nlohmann::json::parse(line).at("v");  // throws, and so fails, on invalid UTF-8
}

TEST(Log, LogfmtQuotesValuesOnlyWhenNeeded) {
  EXPECT_EQ(logfmt({}), "");
  EXPECT_EQ(logfmt({{"url", "mqtt://h:1883"}, {"attempt", 3}}), "url=mqtt://h:1883 attempt=3");
  EXPECT_EQ(logfmt({{"a", ""}, {"b", "x y"}, {"c", "k=v"}, {"d", "say \"hi\""}, {"e", "a\\b"}}),
            R"(a="" b="x y" c="k=v" d="say \"hi\"" e="a\\b")");
  EXPECT_EQ(logfmt({{"v", "1\n2\t3\r4\x1b[0m\x7f"}}), R"(v="1\n2\t3\r4\u001b[0m\u007f")");
  EXPECT_EQ(logfmt({{"v",
                     "\xc2\x9b"
                     "31m"}}),
            R"(v="\u009b31m")");
  EXPECT_EQ(logfmt({{"v", "grün"}}), "v=\"grün\"");
  EXPECT_EQ(logfmt({{"a b\nc=", 1}}), "a_b_c_=1");
}

TEST(Log, WritesEveryKindOfValue) {
  const std::uint64_t large = std::numeric_limits<std::uint64_t>::max();
  const std::int64_t small = std::numeric_limits<std::int64_t>::min();
  EXPECT_EQ(logfmt({{"a", large}, {"b", small}, {"c", true}, {"d", false}}),
            "a=18446744073709551615 b=-9223372036854775808 c=true d=false");
  EXPECT_EQ(logfmt({{"a", 21.53}, {"b", 1e300}, {"c", -0.5F}}), "a=21.53 b=1e+300 c=-0.5");
  EXPECT_EQ(logfmt({{"a", std::string("s")}, {"b", std::string_view("v")}, {"c", std::size_t{7}}}),
            "a=s b=v c=7");
}

TEST(Log, JsonIsValidAndExact) {
  const double nan = std::numeric_limits<double>::quiet_NaN();
  const double infinity = std::numeric_limits<double>::infinity();
  EXPECT_EQ(
      telemetry::format_line(telemetry::Format::json, kTime, telemetry::Level::error, "broker_lost",
                             {{"n", -3},
                              {"x", 0.1},
                              {"ok", false},
                              {"nan", nan},
                              {"inf", -infinity},
                              {"t", "a\"b\\c\nd"}}),
      R"({"time":"2025-03-01T12:00:00.123Z","level":"error","event":"broker_lost","n":-3,)"
      R"("x":0.1,"ok":false,"nan":"nan","inf":"-inf","t":"a\"b\\c\nd"})");
}

TEST(Log, InvalidUtf8BecomesTheReplacementCharacter) {
  const std::string r = "\xef\xbf\xbd";
  EXPECT_EQ(json_text("a\xff"
                      "b"),
            "a" + r + "b");
  EXPECT_EQ(json_text("\xc0\xaf"), r + r);                  // an overlong encoding
  EXPECT_EQ(json_text("\xe0\x80\x80"), r + r + r);          // an overlong encoding
  EXPECT_EQ(json_text("\xed\xa0\x80"), r + r + r);          // a UTF-16 surrogate is invalid
  EXPECT_EQ(json_text("\xf4\x90\x80\x80"), r + r + r + r);  // above U+10FFFF
  EXPECT_EQ(json_text("\xe2\x82"), r + r);                  // a truncated character
  EXPECT_EQ(json_text("\xe2\x82\xac \xf0\x9f\x90\xa6"), "\xe2\x82\xac \xf0\x9f\x90\xa6");
  std::string every;
  for (int c = 0; c < 256; ++c) every += static_cast<char>(c);
  EXPECT_EQ(json_text(every).substr(0, 128), every.substr(0, 128));
}

TEST(Log, CutsLongTextBetweenCharacters) {
  EXPECT_EQ(json_text(std::string(telemetry::kTextMax, 'x')),
            std::string(telemetry::kTextMax, 'x'));
  EXPECT_EQ(json_text(std::string(10'000, 'x')), std::string(telemetry::kTextMax, 'x') + "...");
  std::string euros = "x";
  while (euros.size() < 10'000) euros += "\xe2\x82\xac";
  const std::string cut = json_text(euros);
  EXPECT_EQ(cut.find("\xef\xbf\xbd"), std::string::npos);
  EXPECT_LE(cut.size(), telemetry::kTextMax + 3);
}

TEST(Log, ParsesNamesOfLevelsAndFormats) {
  EXPECT_EQ(telemetry::level_from("debug"), telemetry::Level::debug);
  EXPECT_EQ(telemetry::level_from("error"), telemetry::Level::error);
  EXPECT_FALSE(telemetry::level_from("loud"));
  EXPECT_EQ(telemetry::format_from("json"), telemetry::Format::json);
  EXPECT_FALSE(telemetry::format_from("xml"));
}

// Sends log lines through a pipe while the object lives.
class Captured {
 public:
  Captured() {
    if (::pipe(fds_.data()) == 0) telemetry::set_output(fds_[1]);
  }
  ~Captured() {
    telemetry::set_output(STDERR_FILENO);
    telemetry::set_level(telemetry::Level::info);
    telemetry::set_format(telemetry::Format::logfmt);
    ::close(fds_[0]);
    if (fds_[1] >= 0) ::close(fds_[1]);
  }
  // Returns everything that was written. Call it when the writers are about to finish.
  std::string read_to_end() const {
    std::string all;
    std::array<char, 4096> part;
    for (;;) {
      const ssize_t n = ::read(fds_[0], part.data(), part.size());
      if (n <= 0) return all;
      all.append(part.data(), static_cast<std::size_t>(n));
    }
  }
  void drop(std::size_t bytes) const {
    std::string part(bytes, '\0');
    EXPECT_EQ(::read(fds_[0], part.data(), bytes), static_cast<ssize_t>(bytes));
  }
  void end() {
    telemetry::set_output(STDERR_FILENO);
    ::close(fds_[1]);
    fds_[1] = -1;
  }

 private:
  std::array<int, 2> fds_{-1, -1};
};

TEST(Log, LevelsSwitchLive) {
  Captured captured;
  telemetry::debug("hidden");
  telemetry::info("shown", {{"n", 1}});
  telemetry::set_level(telemetry::Level::error);
  EXPECT_FALSE(telemetry::enabled(telemetry::Level::warn));
  telemetry::warn("hidden");
  telemetry::set_level(telemetry::Level::debug);
  telemetry::set_format(telemetry::Format::json);
  telemetry::debug("shown_too");
  captured.end();
  const std::string text = captured.read_to_end();
  EXPECT_EQ(text.find("hidden"), std::string::npos);
  EXPECT_NE(text.find("level=info event=shown n=1\n"), std::string::npos);
  EXPECT_NE(text.find(R"("level":"debug","event":"shown_too"})"
                      "\n"),
            std::string::npos);
}

TEST(Log, LinesOfManyThreadsNeverMix) {
  Captured captured;
  telemetry::set_format(telemetry::Format::json);
  std::string text;
  std::thread reader([&] { text = captured.read_to_end(); });
  std::vector<std::thread> writers;
  for (int t = 0; t < 4; ++t) {
    writers.emplace_back([t] {
      const std::string filler(2'000, static_cast<char>('a' + t));
      for (int i = 0; i < 100; ++i) {
        // The line is longer than PIPE_BUF, so the kernel need not write it atomically.
        telemetry::info("line", {{"a", filler}, {"b", filler}, {"c", filler}});
      }
    });
  }
  for (auto& writer : writers) writer.join();
  captured.end();
  reader.join();
  int lines = 0;
  for (std::size_t at = 0; at < text.size(); ++lines) {
    const std::size_t end = text.find('\n', at);
    ASSERT_NE(end, std::string::npos);
    const auto line = nlohmann::json::parse(text.substr(at, end - at));
    EXPECT_EQ(line.at("a"), line.at("c"));
    at = end + 1;
  }
  EXPECT_EQ(lines, 400);
}

// A blocked terminal or journald must not block the program. The logger drops lines and later
// reports how many.
TEST(Log, ABlockedOutputDoesNotBlockTheProgram) {
  Captured captured;
  const std::string filler(1'000, 'x');
  for (int i = 0; i < 200; ++i)
    telemetry::info("line", {{"filler", filler}});  // a pipe holds 64 KiB
  captured.drop(16 * 1024);
  telemetry::info("awake");
  captured.end();
  const std::string text = captured.read_to_end();
  EXPECT_NE(text.find("event=log_lines_lost lines=1"), std::string::npos);
  EXPECT_NE(text.find("event=awake\n"), std::string::npos);
}

TEST(Log, AnOutputThatIsGoneIsNoError) {
  telemetry::set_output(-1);
  errno = 7;
  telemetry::error("nobody_reads_this");
  EXPECT_EQ(errno, 7);
  telemetry::set_output(STDERR_FILENO);
}

TEST(RecentLines, KeepWarningsAndOtherLinesFromCrowdingEachOtherOut) {
  const test::LogFile log;
  for (int i = 0; i < 200; ++i) telemetry::warn("old_warning");
  telemetry::warn("last_warning", {{"text", std::string(2000, 'x')}});
  for (int i = 0; i < 200; ++i) telemetry::info("news", {{"number", i}});
  for (int i = 0; i < 5; ++i) telemetry::warn("new_warning");
  const std::string lines = telemetry::recent_lines();
  EXPECT_LE(lines.size(), 8192U);
  EXPECT_TRUE(lines.starts_with("time=")) << lines;
  EXPECT_LT(lines.find("last_warning"), lines.find("number=199\n"));
  EXPECT_LT(lines.find("number=199\n"), lines.find("new_warning"));
  EXPECT_TRUE(lines.ends_with("new_warning\n"));
  // Older lines come first, so they make way at once.
  telemetry::restore_lines("ddamaged\n\niolder\nitorn");
  EXPECT_THAT(telemetry::recent_lines(), testing::Not(testing::ContainsRegex("damaged|torn")));
  EXPECT_TRUE(telemetry::recent_lines().ends_with("new_warning\n"));
}

}  // namespace
}  // namespace dunlin
