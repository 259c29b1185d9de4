// Clients use two gateways while the leader of three etcd nodes is killed. A checker then looks for
// an order of their calls that explains all answers.
#include "tests/interop/engines/linearizable.h"

#include <array>
#include <atomic>
#include <csignal>
#include <mutex>
#include <random>
#include <thread>

#include "tests/interop/engines/agreed_fleet.h"

namespace dunlin::test {
namespace {

// A row of the table `bins`. The revision 0 means that the row does not exist.
struct Bin {
  std::int64_t n = 0, revision = 0;
  auto operator<=>(const Bin&) const = default;
};
struct Bins {
  std::array<Bin, 2> rows = {};
  std::int64_t revision = 1;  // the definition of the table was the first write
  auto operator<=>(const Bins&) const = default;
};

// What a client asked, and what the gateway answered.
struct BinCall {
  enum Kind { read, swap, remove, move } kind = read;
  std::size_t key = 0;
  std::int64_t expected = 0, n = 0;  // the revision for IF REVISION, and the value of a swap
  std::uint64_t begin = 0, end = Call<Bins>::kUnknown;
  struct Outcome {
    int status = 0;
    std::int64_t changed = 0;
    Bin row = {};  // the row that a read returned, or that came with a refusal
    bool operator==(const Outcome&) const = default;
  } outcome = {};

  std::string sql() const {
    const std::string id = std::to_string(key),
                      condition = " IF REVISION " + std::to_string(expected);
    if (kind == read) return "SELECT n, revision FROM bins WHERE id = " + id;
    if (kind == remove) return "DELETE FROM bins WHERE id = " + id + condition;
    if (kind == swap)
      return "REPLACE INTO bins(id, n) VALUES(" + id + ", " + std::to_string(n) + ")" + condition;
    return "UPDATE bins SET n = n + iif(id = " + id + ", -2, 1)";
  }

  // Runs the call on the model, and returns the answer that a correct gateway would give.
  Outcome run(Bins& bins) const {
    Bin& row = bins.rows[key];
    if (kind == read) return {200, 0, row};
    if (kind != move) {
      if (row.revision != expected || (kind == remove && expected == 0)) return {409, 0, row};
      ++bins.revision;
      row = kind == swap ? Bin{n, bins.revision} : Bin{};
      return {200, 1};
    }
    if (row.revision > 0 && row.n < 2) return {400};
    std::int64_t changed = 0;
    for (Bin& each : bins.rows) {
      if (each.revision == 0) continue;
      each = {each.n + (&each == &row ? -2 : 1), bins.revision + 1};
      ++changed;
    }
    bins.revision += changed > 0;
    return {200, changed};
  }
};

bool explains(const std::vector<BinCall>& history) {
  std::vector<Call<Bins>> calls;
  for (const BinCall& call : history) {
    calls.push_back({call.begin, call.end, [call](Bins& bins) {
                       return call.run(bins) == call.outcome || call.end == Call<Bins>::kUnknown;
                     }});
  }
  return is_linearizable(calls, Bins());
}

class AgreedHistory : public AgreedFleet {
 protected:
  // Makes random calls until `stop`. A swap or a delete names the revision that the client saw
  // last.
  void be_a_client(const std::stop_token& stop, unsigned seed) {
    std::mt19937 random(seed);
    std::array<std::int64_t, 2> seen{};
    while (!stop.stop_requested()) {
      constexpr BinCall::Kind kKinds[] = {BinCall::read,  BinCall::read, BinCall::swap,
                                          BinCall::swap,  BinCall::move, BinCall::move,
                                          BinCall::remove};
      BinCall call{kKinds[random() % std::size(kKinds)], random() % 2};
      call.expected = seen[call.key];
      call.n = static_cast<std::int64_t>(random() % 8);
      call.begin = ++clock_;
      nlohmann::json request{{"sql", call.sql()}};
      if (call.kind == BinCall::read) request["current"] = true;
      SqlAnswer answer = post_sql(random() % 2 == 0 ? *north_ : *south_, request);
      const bool unknown = answer.status == 0 || answer.body["code"] == "timeout";
      if (!unknown) call.end = ++clock_;
      if (unknown ? call.kind == BinCall::read : answer.status == 503) continue;
      if (!unknown) call.outcome = outcome_of(answer);
      if (call.kind == BinCall::read || answer.status == 409)
        seen[call.key] = call.outcome.row.revision;
      const std::lock_guard lock(mutex_);
      history_.push_back(call);
    }
  }

  static BinCall::Outcome outcome_of(SqlAnswer& answer) {
    BinCall::Outcome outcome{answer.status, answer.body.value("changed", 0)};
    if (nlohmann::json& row = answer.body["present"]; row.is_object())
      outcome.row = {row["n"], row["revision"]};
    for (nlohmann::json& row : answer.body["rows"]) outcome.row = {row[0], row[1]};
    return outcome;
  }

  bool more_calls(std::size_t calls) {
    const auto size = [&] {
      const std::lock_guard lock(mutex_);
      return history_.size();
    };
    return eventually([&, wanted = size() + calls] { return size() >= wanted; },
                      std::chrono::seconds(60));
  }

  // Runs six clients, and disturbs the leader `faults` times. Then checks the history.
  void check_with(int faults, const std::function<void(std::size_t leader)>& disturb) {
    const char* const given = std::getenv("DUNLIN_SEED");
    const auto seed =
        given != nullptr ? static_cast<unsigned>(std::atol(given)) : std::random_device()();
    SCOPED_TRACE("DUNLIN_SEED=" + std::to_string(seed) + " repeats the clients' choices");
    std::mt19937 random(seed);
    std::vector<std::jthread> clients;
    for (unsigned i = 1; i <= 6; ++i)
      clients.emplace_back(
          [this, own = seed + i](const std::stop_token& stop) { be_a_client(stop, own); });
    for (int fault = 0; fault < faults; ++fault) {
      ASSERT_TRUE(more_calls(100 + random() % 200));
      disturb(etcd_->leader().value());
    }
    ASSERT_TRUE(more_calls(300)) << north_->log();
    clients.clear();
    std::printf("%zu calls, %td with an unknown outcome\n", history_.size(),
                std::ranges::count(history_, Call<Bins>::kUnknown, &BinCall::end));
    EXPECT_TRUE(explains(history_));
    EXPECT_TRUE(north_->events("consensus_halted").empty());
    EXPECT_TRUE(south_->events("consensus_halted").empty());
  }

  static constexpr const char* kBins =
      "CREATE TABLE bins(id INTEGER PRIMARY KEY, n INTEGER CHECK(n >= 0)) MERGE agreed";
  std::atomic<std::uint64_t> clock_ = 0;
  std::mutex mutex_;
  std::vector<BinCall> history_;  // in the order of the answers
};

TEST_F(AgreedHistory, IsLinearizableWhenTheLeaderIsKilledAndAPlantedErrorIsFound) {
  DUNLIN_AGREED_FLEET(3, kBins);
  // Without the broker, each gateway's local tables fall behind etcd. A gateway must then notice
  // that it has prepared a write from outdated rows.
  ASSERT_NO_FATAL_FAILURE(check_with(1, [&](std::size_t leader) {
    etcd_->kill(leader);
    fleet_->broker().kill();
  }));

  // Plant a stale read: the last read returns a row that an earlier read had already seen replaced.
  std::vector<BinCall> planted = history_;
  const auto reads_a_row = [](const BinCall& call) {
    return call.kind == BinCall::read && call.key == 0 && call.outcome.row.revision > 0;
  };
  const auto last = std::find_if(planted.rbegin(), planted.rend(), reads_a_row);
  ASSERT_NE(last, planted.rend());
  last->outcome = std::ranges::find_if(planted, reads_a_row)->outcome;
  EXPECT_FALSE(explains(planted));

  // Plant a double write: two clients both succeed with the same IF REVISION.
  planted = history_;
  const auto swapped = std::find_if(planted.rbegin(), planted.rend(), [](const BinCall& call) {
    return call.kind == BinCall::swap && call.expected > 0 && call.outcome.status == 200;
  });
  ASSERT_NE(swapped, planted.rend());
  planted.push_back(BinCall(*swapped));
  EXPECT_FALSE(explains(planted));
}

// If etcd hangs for longer than a gateway's timeout, some writes have an unknown outcome.
TEST_F(AgreedHistory, LongIsLinearizableWhenLeadersDieAndTheQuorumHangs) {
  DUNLIN_AGREED_FLEET(3, kBins);
  int fault = 0;
  check_with(8, [&](std::size_t leader) {
    const std::size_t other = (leader + 1) % 3;
    const bool hangs = ++fault % 2 == 0;
    if (hangs) etcd_->signal(other, SIGSTOP);
    etcd_->kill(leader);
    EXPECT_TRUE(hangs
                    ? eventually([&] { return north_->metric("dunlin_consensus_available") == 0; })
                    : more_calls(50));
    etcd_->signal(other, SIGCONT);
    DUNLIN_ASSERT_OK(etcd_->restart(leader));
  });
}

TEST(LinearizabilityChecker, LetsACallWithoutAnOutcomeActLateOrNeverButOnlyOnce) {
  const BinCall lost{.kind = BinCall::swap, .n = 5, .begin = 1};
  const auto read = [](std::uint64_t begin, Bin row) {
    return BinCall{.begin = begin, .end = begin + 1, .outcome = {200, 0, row}};
  };
  EXPECT_TRUE(explains({lost, read(2, {}), read(4, {})}));
  EXPECT_TRUE(explains({lost, read(2, {}), read(4, {5, 2})}));
  EXPECT_FALSE(explains({lost, read(2, {5, 2}), read(4, {})}));
  EXPECT_FALSE(explains({read(2, {5, 2}), {.kind = BinCall::swap, .n = 5, .begin = 4}}));
}

}  // namespace
}  // namespace dunlin::test
