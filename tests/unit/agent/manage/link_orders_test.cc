#include "agent/manage/link_orders.h"

#include <gmock/gmock.h>

namespace dunlin::agent {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

class LinkOrders : public testing::Test {
 protected:
  // The device has the withheld entries 51 to 100, and can spare 10,000 bytes.
  LinkOrders() {
    replication::LogStatus log{.log = {{}, Epoch{7}, kWithheldTrack}, .missing = {}};
    log.withheld.insert(Interval{51, 100});
    report_.nodes.emplace_back().logs = {log};
    report_.nodes[0].link = {.budget_bytes = 500'000, .spare_bytes = 10'000};
  }
  Result<LinkAnswer> fetch(const std::string& argument) {
    return answer_link_command("fetch", argument, report_);
  }
  node::NodeReport report_{};
};

TEST_F(LinkOrders, AFetchBeyondTheSpareBytesNeedsConsent) {
  EXPECT_EQ(fetch("10000 within-budget 7:51-100")->order.extra_bytes, 0U);
  EXPECT_THAT(fetch("12000 within-budget 7:51-100").error().context, HasSubstr("--exceed-budget"));
  EXPECT_EQ(fetch("12000 exceed-budget 7:51-100")->order.extra_bytes, 2000U);
  report_.nodes[0].link->free = true;
  EXPECT_EQ(fetch("12000 within-budget 7:51-100")->order.extra_bytes, 0U);
}

TEST_F(LinkOrders, FetchesUnderWayCountAsSpent) {
  PromisedBytes promised;
  const auto spare = [&] { return spare_bytes_in(promised.subtracted_from(report_)); };
  report_.nodes[0].link->used_bytes = 1000;
  promised.add(6000, report_);
  EXPECT_EQ(spare(), 4000U);
  report_.nodes[0].link = {.used_bytes = 7000, .budget_bytes = 500'000, .spare_bytes = 4000};
  EXPECT_EQ(spare(), 4000U);
}

TEST_F(LinkOrders, AFetchSaysWhatIsGoneAndDoesNotPayForIt) {
  const Result<LinkAnswer> half = fetch("16000 within-budget 7:1-100");
  EXPECT_EQ(half->detail, "the device sends about 8000 bytes; 50 of 100 entries are gone");
  EXPECT_THAT(half->order.release.at(Epoch{7}).intervals(), ElementsAre(Interval{51, 100}));
  EXPECT_EQ(fetch("5000 within-budget 7:1-50 8:51-60").error().code, Errc::not_found);
}

TEST_F(LinkOrders, RefusesMalformedArguments) {
  for (const char* argument :
       {"", "1 within-budget", "1 maybe 7:51-52", "1 within-budget 7:0-5", "1 within-budget 7:9-5",
        "1 within-budget 7-9:5", "-1 exceed-budget 7:1-2"})
    EXPECT_EQ(fetch(argument).error().code, Errc::invalid_argument) << argument;
  EXPECT_FALSE(answer_link_command("allow", "much", report_).ok());
  EXPECT_FALSE(answer_link_command("unmetered", "900d", report_).ok());
  EXPECT_EQ(answer_link_command("unmetered", "0", report_)->order.free_for, Duration());
}

TEST_F(LinkOrders, TheCommandThatADownloadNamesLetsItBegin) {
  EXPECT_EQ(download_obstacle(8000, false, report_), "");
  EXPECT_NE(download_obstacle(9900, false, report_), "");
  EXPECT_EQ(download_obstacle(9900, true, report_), "");
  const std::string obstacle = download_obstacle(3'000'000, false, report_);
  const std::size_t size = obstacle.rfind(' ') + 1;
  const auto allowed =
      answer_link_command("allow", obstacle.substr(size, obstacle.size() - size - 1), report_);
  report_.nodes[0].link->spare_bytes += allowed->order.extra_bytes;
  EXPECT_EQ(download_obstacle(3'000'000, false, report_), "");
}

}  // namespace
}  // namespace dunlin::agent
