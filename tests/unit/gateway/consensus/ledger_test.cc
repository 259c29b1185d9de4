#include "gateway/consensus/ledger.h"

#include <gtest/gtest.h>
#include <openssl/evp.h>

#include <mutex>
#include <nlohmann/json.hpp>

#include "common/http/server.h"

namespace dunlin::gateway {
namespace {

using nlohmann::json;

// Answers the requests of a Ledger like etcd, from memory.
class FakeEtcd {
 public:
  FakeEtcd() {
    server_.route("POST", "/v3/kv/*", [this](const http::Request& request) {
      const std::lock_guard lock(mutex_);
      const json body = json::parse(request.body);
      json answer = request.path.ends_with("txn") ? transact(body) : read(body);
      answer["header"] = {{"cluster_id", "7"}, {"revision", "1"}};
      return http::Response{.status = std::exchange(status_, 200), .body = answer.dump()};
    });
    port_ = server_.start("127.0.0.1:0").value();
  }

  Ledger connect() const {
    const std::string text = "[consensus]\nurl = 'http://127.0.0.1:" + std::to_string(port_) + "'";
    auto document = config::Document::parse(text, "gateway.toml", {}).value();
    return Ledger(Etcd::read(document.root()).value(), "farm", {});
  }
  // Runs the next request, but answers it with an error.
  void lose_next_answer() {
    const std::lock_guard lock(mutex_);
    status_ = 500;
  }

 private:
  static std::string decoded(const std::string& base64) {
    Bytes bytes(base64.size() + 1);
    EVP_DecodeBlock(bytes.data(), as_bytes(base64).data(), static_cast<int>(base64.size()));
    return reinterpret_cast<const char*>(bytes.data());
  }
  static bool covers(const json& range, const std::string& key) {
    if (range.value("range_end", "").empty()) return key == decoded(range["key"]);
    return key >= decoded(range["key"]) && key < decoded(range["range_end"]);
  }
  json read(const json& range) const {
    json answer = json::object();
    for (const auto& [key, pair] : pairs_) {
      if (covers(range, key)) answer["kvs"].push_back(pair);
    }
    return answer;
  }
  json transact(const json& txn) {
    const json& expected = txn["compare"][0];
    const auto found = pairs_.find(decoded(expected["key"]));
    const std::string present = found == pairs_.end() ? "" : found->second.value("value", "");
    json answer{{"succeeded", present == expected.value("value", "")}};
    for (const json& step :
         txn.value(answer["succeeded"] == true ? "success" : "failure", json())) {
      if (step.contains("request_put"))
        pairs_[decoded(step["request_put"]["key"])] = step["request_put"];
      if (step.contains("request_range"))
        answer["responses"].push_back({{"response_range", read(step["request_range"])}});
      if (step.contains("request_delete_range"))
        std::erase_if(pairs_, [&](const auto& each) {
          return covers(step["request_delete_range"], each.first);
        });
    }
    return answer;
  }

  std::mutex mutex_;
  std::map<std::string, json> pairs_;
  int status_ = 200, port_ = 0;
  http::Server server_;
};

class LedgerTest : public testing::Test {
 protected:
  // Returns a write of the row with this key.
  static Decision write_of(std::uint64_t revision, std::int64_t key) {
    const tables::Change::Row row{.generation = 2 * revision + 1, .key = {key}};
    return {{revision, static_cast<std::uint64_t>(key), "7"},
            {.time = 1, .parts = {{.table = 5, .rows = {row}}}}};
  }

  FakeEtcd etcd_;
  Ledger north_ = etcd_.connect(), south_ = etcd_.connect();
};

TEST(LedgerHead, ReadsOnlyItsOwnText) {
  const Head head{3, 99, "7", true, 2};
  EXPECT_EQ(Head::parse(head.text()).value(), head);
  for (const char* text : {"", "0 1 7 open", "3 99 7 closed", "3 99 7 open ", "-3 99 7 open"})
    EXPECT_FALSE(Head::parse(text).ok()) << text;
  EXPECT_FALSE(Decision::decode(head.text() + "\nno CBOR").ok());
}

TEST_F(LedgerTest, OfTwoRivalsTheSecondGetsTheWriteOfTheFirst) {
  const Decision first = write_of(1, 10);
  EXPECT_TRUE(north_.append({}, first).value().written);
  const Ledger::News news = south_.append({}, write_of(1, 20)).value();
  EXPECT_FALSE(news.written);
  EXPECT_EQ(news.head, first.head);
  ASSERT_EQ(news.changes.value().size(), 1U);
  EXPECT_EQ((Decision{news.head, news.changes->front()}).encode(), first.encode());
  EXPECT_TRUE(south_.append(news.head, write_of(2, 20)).value().written);
}

TEST_F(LedgerTest, TheJournalShowsThatAWriteWithALostAnswerHappened) {
  etcd_.lose_next_answer();
  const Ledger::News news = north_.append({}, write_of(1, 10)).value();
  EXPECT_TRUE(news.written);
  EXPECT_EQ(news.changes.value().size(), 1U);
}

TEST_F(LedgerTest, AHeadFromAnotherHistoryGetsNoChangesButTheWholeState) {
  Head head;
  for (const std::int64_t key : {10, 20, 10})
    head = north_.append(head, write_of(head.revision + 1, key)).value().head;
  EXPECT_EQ(south_.news_since(write_of(1, 10).head).value().changes.value().size(), 2U);
  const Ledger::News news = south_.news_since(write_of(1, 11).head).value();
  EXPECT_FALSE(news.changes);
  std::vector<std::uint64_t> revisions;
  const auto take = [&](const std::vector<tables::Change>& page) {
    for (const tables::Change& change : page)
      revisions.push_back(change.parts.at(0).rows.at(0).generation / 2);
    return Result<void>();
  };
  ASSERT_TRUE(south_.read_state(news, take).ok());
  EXPECT_EQ(revisions, (std::vector<std::uint64_t>{3, 2})) << "the newest state of each row";
}

}  // namespace
}  // namespace dunlin::gateway
