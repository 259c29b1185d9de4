// A real Prometheus scrapes the gateways of a fleet. Every query of the dashboards must return
// values.
//
// check: medium -- Dashboards.EveryVariable*
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cmath>
#include <filesystem>
#include <fstream>
#include <regex>

#include "tests/support/prometheus.h"
#include "tests/support/talker.h"
#include "tests/system/integration/membership.h"

namespace dunlin {
namespace {

using nlohmann::json;
using test::eventually;

const std::string kSource = DUNLIN_SOURCE_DIR;

std::vector<std::string> files(const std::string& folder, const std::string& extension) {
  std::vector<std::string> out;
  for (const auto& entry : std::filesystem::directory_iterator(kSource + "/" + folder)) {
    if (entry.path().extension() == extension) out.push_back(entry.path().string());
  }
  return out;
}

// Replaces Grafana's variables in a query.
std::string filled(std::string query, const std::map<std::string, std::string>& words) {
  for (const auto& [word, value] : words) {
    for (std::size_t at = 0; (at = query.find(word, at)) != std::string::npos; at += value.size())
      query.replace(at, word.size(), value);
  }
  return query;
}

class Dashboards : public testing::Test {
 protected:
  static bool missing(const char* program) {
    return !test::find_program(program) && std::getenv("CI") == nullptr;
  }
  void SetUp() override {
    if (missing("mosquitto") || missing("prometheus"))
      GTEST_SKIP() << "mosquitto or prometheus is not installed";
    auto secured = test::Fleet::secure();
    ASSERT_TRUE(secured.ok()) << secured.error().message();
    fleet_ = std::make_unique<test::Fleet>(*std::move(secured));
    for (const char* name : {"pump", "pond", "gone"})
      fleet_->add_agent(name, {.track_keys = "flush_interval = \"200ms\"\n"});
    // Start the gateway first, because it learns clock differences only from nodes that connect
    // later.
    const std::vector<std::string> readings{"DUNLIN_HTTP__READINGS=numbers.*"};
    test::Member& first =
        fleet_->add_gateway({.name = "gate-1", .manages = true, .environment = readings});
    DUNLIN_ASSERT_OK(first.start());
    ASSERT_TRUE(eventually([&] { return !first.events("broker_connected").empty(); }));
    for (const auto& agent : fleet_->agents()) DUNLIN_ASSERT_OK(agent->start());
    // Start the second gateway last. Its arrival makes the agents publish their disk usage at once,
    // and both gateways receive it.
    DUNLIN_ASSERT_OK(fleet_->add_gateway({.name = "gate-2", .environment = readings}).start());
    for (const auto& agent : fleet_->agents()) {
      for (const auto& gateway : fleet_->gateways()) {
        const std::string series = "dunlin_node_log_bytes{node=\"" + agent->node() + "\"}";
        ASSERT_TRUE(eventually([&] { return gateway->metric(series) > 0; })) << gateway->log();
      }
      talkers_.push_back(std::make_unique<test::Talker>(*agent, std::chrono::milliseconds(50)));
    }
    for (const auto& gateway : fleet_->gateways()) ports_.push_back(gateway->http_port());
  }
  std::string instance(std::size_t gateway) const {
    return "127.0.0.1:" + std::to_string(ports_[gateway]);
  }

  std::unique_ptr<test::Fleet> fleet_;
  std::vector<std::unique_ptr<test::Talker>> talkers_;
  std::vector<std::uint16_t> ports_;
};

TEST_F(Dashboards, EveryQueryGivesValues) {
  const auto prometheus =
      test::Prometheus::start({ports_, files("docker/prometheus/rules", ".yml")});
  ASSERT_TRUE(prometheus.ok()) << prometheus.error().message();
  test::Member& gone = *fleet_->agents()[2];
  const test::Member& gateway = *fleet_->gateways()[0];
  gateway.dunlin({"label", "add", "gone", "bakery"});
  gateway.dunlin({"rule", "add", "counts", "numbers.n >= 0"});
  gone.kill();

  std::size_t queries = 0;
  for (const std::string& file : files("docker/grafana/dashboards", ".json")) {
    if (file.ends_with("history.json")) continue;
    const json dashboard = json::parse(read_file(file));
    // Set Grafana's variables. $node selects the node that is offline.
    std::map<std::string, std::string> words{{"$__rate_interval", "10s"},
                                             {"$__range", "1m"},
                                             {"$gateway", instance(0)},
                                             {"$node", gone.node()},
                                             {"$field", "half"}};
    for (const json& panel : dashboard["panels"]) {
      for (const json& target : panel.value("targets", json::array())) {
        ++queries;
        const std::string query = filled(target["expr"], words);
        json answer;
        const auto has_values = [&] {
          answer = (*prometheus)->query(query);
          return std::ranges::any_of(answer, [](const json& series) {
            return series["value"][1].get<std::string>() != "NaN";
          });
        };
        EXPECT_TRUE(eventually(has_values)) << panel["title"] << ": " << query << "\n" << answer;
        // Every label used in a legend must exist. Only readings with tags have the label `tags`.
        const std::string legend = target["legendFormat"];
        static const std::regex kLabel(R"(\{\{(\w+)\}\})");
        for (std::sregex_iterator at(legend.begin(), legend.end(), kLabel), end; at != end; ++at) {
          if ((*at)[1] == "tags") continue;
          for (const json& series : answer)
            EXPECT_TRUE(series["metric"].contains((*at)[1].str())) << query << series;
        }
      }
    }
  }
  EXPECT_GT(queries, 60U);
  const json rules = (*prometheus)->get("/api/v1/rules");
  std::size_t groups = 0;
  for (const std::string& file : files("docker/prometheus/rules", ".yml")) {
    std::ifstream in(file);
    for (std::string line; std::getline(in, line);) groups += line.starts_with("  - name: ");
  }
  EXPECT_GT(groups, 0U);
  EXPECT_EQ(rules["groups"].size(), groups);
  for (const json& group : rules["groups"]) {
    for (const json& rule : group["rules"]) EXPECT_EQ(rule["health"], "ok") << rule;
  }
}

TEST_F(Dashboards, EveryVariableOffersTheExistingValues) {
  const auto prometheus = test::Prometheus::start({ports_, {}});
  ASSERT_TRUE(prometheus.ok()) << prometheus.error().message();
  std::map<std::string, std::set<std::string>> offered;
  static const std::regex kForm(R"((?:label_values\((.*), (\w+)\)|query_result\((.*)\)))");
  for (const std::string& file : files("docker/grafana/dashboards", ".json")) {
    if (file.ends_with("history.json")) continue;
    const json dashboard = json::parse(read_file(file));
    for (const json& variable : dashboard["templating"]["list"]) {
      if (variable["type"] != "query") continue;
      const std::string query = variable["query"]["query"];
      std::smatch form;
      ASSERT_TRUE(std::regex_match(query, form, kForm)) << query;
      const std::string label = form[2].matched ? form[2].str() : "name";
      const std::string of = form[2].matched ? form[1].str() : form[3].str();
      const auto ask = [&] {
        offered[variable["name"]].clear();
        for (const json& series : (*prometheus)->query(of))
          offered[variable["name"]].insert(series["metric"].value(label, ""));
        return offered[variable["name"]];
      };
      const std::set<std::string> wanted =
          label == "name"    ? std::set<std::string>{"gate-1", "gate-2", "pump", "pond", "gone"}
          : label == "field" ? std::set<std::string>{"n", "half"}
                             : std::set<std::string>{instance(0), instance(1)};
      EXPECT_TRUE(eventually([&] { return ask() == wanted; })) << query;
    }
  }
  EXPECT_EQ(offered.size(), 3U);
}

}  // namespace
}  // namespace dunlin
