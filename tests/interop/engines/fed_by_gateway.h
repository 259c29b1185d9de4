#pragma once

#include <gmock/gmock.h>

#include "common/base/time/wall_clock.h"
#include "tests/interop/engines/feeding.h"

namespace dunlin::test {

// A fixture with one gateway that has the sink `store`, and the agent `north`.
class FedByGateway : public testing::Test {
 protected:
  void start_fleet(const std::string& sink_keys) {
    auto broker = Mosquitto::start();
    ASSERT_TRUE(broker.ok()) << broker.error().message();
    fleet_.emplace(*std::move(broker));
    gateway_ = &fleet_->add_gateway({.more = "[[sink]]\nname = \"store\"\n" + sink_keys});
    agent_ = &fleet_->add_agent("north");
    DUNLIN_ASSERT_OK(fleet_->start());
  }
  void TearDown() override {
    if (HasFailure() && gateway_ != nullptr) std::cerr << gateway_->log();
  }

  // Makes an agent record readings of `air` with the numbers [from, to). The reading n is dated n
  // seconds after `hour_ago_`.
  void count(int from, int to, const Member* agent = nullptr) const {
    std::string lines;
    for (int n = from; n < to; ++n)
      lines += "air n=" + std::to_string(n) + "i " + std::to_string(hour_ago_ + n) + "000000\n";
    ASSERT_TRUE((agent != nullptr ? agent : agent_)->say(lines));
  }
  // Appends readings through POST /v1/readings, which also takes units.
  void post(const nlohmann::json& body) const {
    const HttpReply posted = http_post(agent_->http_port(), "/v1/readings", body.dump()).value();
    ASSERT_EQ(posted.status, 200) << posted.body;
  }
  // Writes points of the database `home`, with times in nanoseconds.
  bool write(const std::string& lines) const {
    return http_post(agent_->http_port(), "/write?db=home", lines).value().status == 204;
  }
  bool await_metric(const std::string& metric, double least) const {
    return eventually([&] { return sink_metric(*gateway_, metric) >= least; },
                      std::chrono::seconds(60));
  }
  bool await_log(const std::string& text, const Member* gateway = nullptr) const {
    if (gateway == nullptr) gateway = gateway_;
    return eventually([&] { return gateway->log().find(text) != std::string::npos; },
                      std::chrono::seconds(60));
  }
  bool reports(const std::string& text) const {
    return gateway_->get("/v1/status").body.find(text) != std::string::npos;
  }
  // Calls `ask` until it returns `wanted` or the time is up. Returns the last answer.
  static std::string await_answer(const std::function<std::string()>& ask,
                                  const std::string& wanted) {
    std::string answer;
    eventually([&] { return (answer = ask()) == wanted; }, std::chrono::seconds(40));
    return answer;
  }

  const std::int64_t hour_ago_ = utc_now() / 1'000'000 - 3600;
  std::optional<Fleet> fleet_;
  Member *gateway_ = nullptr, *agent_ = nullptr;
};

}  // namespace dunlin::test

// Expects that `expression` soon gives the text `wanted`.
#define EXPECT_SOON(expression, wanted) \
  EXPECT_EQ(await_answer([&]() -> std::string { return expression; }, wanted), wanted)
