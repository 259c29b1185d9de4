#include "gateway/rules/default_channels.h"

#include <gmock/gmock.h>

namespace dunlin::gateway {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

class DefaultChannels : public testing::Test {
 protected:
  DefaultChannels() { add({{"smoke", "", ""}, "fleet", fleet::kDefaultChannels}); }
  void add(const fleet::Plan::ScopedRule& row) {
    rules_.emplace(row.rule.name, ManagedRule{row, rules::Condition(), channels_in(row.notify)});
  }
  std::vector<std::string> chosen_of(const std::set<std::string>& existing) {
    give_default_channels(rules_, {existing, former_});
    return rules_.at("smoke").channels;
  }

  std::map<std::string, ManagedRule> rules_;
  std::set<std::string> former_;
};

TEST_F(DefaultChannels, AreThoseOfTheFleetsRulesIfTheyExist) {
  add({{"warm", "", ""}, "fleet", "phone,gone"});
  EXPECT_THAT(chosen_of({"mail", "phone"}), ElementsAre("phone"));
  EXPECT_FALSE(gets_problems(rules_, "mail"));
  EXPECT_THAT(chosen_of({"chat", "mail"}), ElementsAre("chat", "mail"));
  EXPECT_TRUE(gets_problems(rules_, "mail"));
}

TEST_F(DefaultChannels, SpareACustomersChannelUnlessItIsTheOnlyOne) {
  add({{"warm", "", ""}, "label:bakery", "baker"});
  EXPECT_THAT(chosen_of({"baker", "ops"}), ElementsAre("ops"));
  EXPECT_THAT(chosen_of({"baker"}), ElementsAre("baker"));
  EXPECT_FALSE(gets_problems(rules_, "baker"));
}

TEST_F(DefaultChannels, StayUnlessTheyAreRemovedOrServeOnlySomeDevices) {
  former_ = {"baker", "gone", "phone"};
  add({{"doorbell", "", ""}, "fleet", "lamp"});
  add({{"warm", "", ""}, "label:bakery", "baker"});
  EXPECT_THAT(chosen_of({"baker", "lamp", "mail", "phone"}), ElementsAre("lamp", "phone"));
  EXPECT_TRUE(serves_only_some(rules_, "baker"));
  EXPECT_FALSE(serves_only_some(rules_, "phone"));
}

TEST_F(DefaultChannels, AreAProblemIfNoChannelSuits) {
  add({{"warm", "", ""}, "label:shops", "baker,butcher"});
  EXPECT_THAT(chosen_of({}), IsEmpty());
  EXPECT_THAT(rules_.at("smoke").problems, IsEmpty());
  EXPECT_THAT(chosen_of({"baker", "butcher"}), IsEmpty());
  EXPECT_THAT(rules_.at("smoke").problems, ElementsAre(testing::HasSubstr("notifies nobody")));
}

}  // namespace
}  // namespace dunlin::gateway
