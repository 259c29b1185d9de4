// Writes agreed tables through two real gateways and a real etcd (docs/guides/tables.md).
#include <atomic>
#include <csignal>
#include <fstream>
#include <regex>
#include <thread>

#include "common/base/os/files.h"
#include "common/base/shared_tables.h"
#include "tests/interop/engines/agreed_fleet.h"
#include "tests/support/certificates.h"

namespace dunlin::test {
namespace {

using testing::HasSubstr;

constexpr const char* kAgreedSchema =
    "CREATE TABLE serials(number INTEGER PRIMARY KEY, device TEXT UNIQUE) MERGE agreed;"
    "CREATE TABLE valve_locks(valve TEXT PRIMARY KEY, holder TEXT) MERGE agreed;"
    "CREATE TABLE spares(item TEXT PRIMARY KEY, n INTEGER NOT NULL DEFAULT 0 CHECK(n >= 0))"
    " MERGE agreed";
constexpr const char* kAllSerials = "SELECT number, device FROM serials ORDER BY number";

std::string next_serial(const std::string& device) {
  return "INSERT INTO serials(number, device) SELECT ifnull(max(number), 0) + 1, '" + device +
         "' FROM serials";
}

class Agreed : public AgreedFleet {
 protected:
  // Lets four clients write at once, `each` times per client. Returns how many writes changed a
  // row.
  int race(int each, const std::function<std::string(int)>& sql) {
    std::atomic<int> done = 0;
    std::vector<std::jthread> clients;
    for (int client = 0; client < 4; ++client) {
      clients.emplace_back([&, client] {
        for (int i = 0; i < each; ++i) {
          SqlAnswer answer;
          eventually([&] {
            answer = write(client % 2 == 0 ? *north_ : *south_, sql(client * each + i));
            return !answer.detail().starts_with("nothing was written");
          });
          done += answer.status == 200 && answer.body["changed"] == 1;
        }
      });
    }
    clients.clear();
    return done;
  }

  // Expects that a gateway refuses agreed writes, and reports that.
  static void expect_halted(const Member& gateway) {
    ASSERT_TRUE(eventually([&] { return gateway.metric("dunlin_consensus_halted") == 1; }))
        << gateway.log();
    EXPECT_THAT(changed(gateway, next_serial("late")), HasSubstr("CONSENSUS RECOVER"));
    EXPECT_FALSE(gateway.events("consensus_halted").empty());
  }
};

TEST_F(Agreed, ASerialNumberExistsOnceAndStockStaysAboveZero) {
  DUNLIN_AGREED_FLEET(1, kAgreedSchema);
  EXPECT_EQ(race(10, [](int i) { return next_serial("pump-" + std::to_string(i)); }), 40);
  EXPECT_EQ(race(1, [](int) { return next_serial("twin"); }), 1);
  EXPECT_THAT(changed(*south_, next_serial("twin")), HasSubstr("already"));
  ASSERT_EQ(changed(*north_, "INSERT INTO spares(item, n) VALUES('fuse', 25)"), "1");
  EXPECT_EQ(race(10, [](int) { return "UPDATE spares SET n = n - 1 WHERE item = 'fuse'"; }), 25);
  EXPECT_THAT(changed(*south_, "UPDATE spares SET n = n - 1"), HasSubstr("CHECK(n >= 0)"));

  // The agent gets the rows, and reads them without a gateway.
  const std::string summary =
      "SELECT count(DISTINCT device), max(number), (SELECT n FROM spares),"
      " (SELECT count(*) FROM conflicts) FROM serials";
  ASSERT_TRUE(gets(*van_, summary, "[[41,41,0,0]]"));
  EXPECT_EQ(north_->metric("dunlin_consensus_halted"), 0);
  north_->kill();
  south_->kill();
  EXPECT_EQ(rows(*van_, summary), "[[41,41,0,0]]");
  EXPECT_THAT(van_->dunlin({"sql", "UPDATE spares SET n = 9"}).text, HasSubstr("[consensus]"));
}

TEST_F(Agreed, AStaleWriteIsRefusedWithThePresentRow) {
  DUNLIN_AGREED_FLEET(1, kAgreedSchema);
  const auto refusal = [&](const Member& gateway, const std::string& sql) {
    const SqlAnswer answer = write(gateway, sql);
    EXPECT_EQ(answer.status, 409) << answer.body;
    return answer.body.contains("present") ? answer.body["present"].dump() : answer.body.dump();
  };
  const std::string lock = "INSERT INTO valve_locks(valve, holder) VALUES('v1', ";
  ASSERT_EQ(north_->dunlin({"sql", lock + "'ann') IF REVISION 0"}).code, 0);
  const std::string ann = R"({"holder":"ann","revision":2,"valve":"v1"})";
  EXPECT_EQ(refusal(*south_, lock + "'bob') IF REVISION 0"), ann);
  EXPECT_EQ(refusal(*south_, lock + "'bob')"), ann);
  EXPECT_EQ(refusal(*south_, "DELETE FROM valve_locks WHERE valve = 'v1' IF REVISION 1"), ann);
  EXPECT_EQ(refusal(*south_, "UPDATE valve_locks SET holder = 'ann' IF REVISION 1"), ann);
  EXPECT_EQ(refusal(*south_, "REPLACE INTO valve_locks(valve) VALUES('v1') IF REVISION 1"), ann);
  EXPECT_THAT(south_->dunlin({"sql", lock + "'bob') IF REVISION 0"}).text, HasSubstr("\"ann\""));

  const auto tables = SharedTables::connect(south_->data_dir());
  const std::string hand_over = "UPDATE valve_locks SET holder = ?1 IF REVISION ?2";
  EXPECT_EQ(tables->dry_run(hand_over, {"bob", std::int64_t{2}}).value().rows.size(), 1U);
  EXPECT_EQ(tables->write(hand_over, {"bob", std::int64_t{2}}).value().rows, 1U);
  const Error stale = tables->write(hand_over, {"cy", std::int64_t{2}}).error();
  EXPECT_EQ(stale.code, Errc::stale);
  EXPECT_THAT(stale.context, HasSubstr("bob"));
  EXPECT_EQ(changed(*north_, "DELETE FROM valve_locks WHERE valve = 'v1' IF REVISION 3"), "1");
  EXPECT_EQ(refusal(*south_, "UPDATE valve_locks SET holder = 'cy' IF REVISION 3"), "null");
  EXPECT_EQ(changed(*south_, lock + "'cy') IF REVISION 0"), "1");
  EXPECT_TRUE(gets(*van_, "SELECT * FROM valve_locks", R"([["v1","cy",5]])"));
}

TEST_F(Agreed, AGatewayThatIsBehindDecidesByThePresentRows) {
  DUNLIN_AGREED_FLEET(1, kAgreedSchema);
  fleet_->broker().kill();  // from now on, only etcd connects the gateways
  ASSERT_EQ(changed(*north_, "INSERT INTO spares(item, n) VALUES('fuse', 0)"), "1");
  for (int round = 0; round < 5; ++round) {
    ASSERT_EQ(changed(*north_, "UPDATE spares SET n = n + 2"), "1");
    EXPECT_EQ(changed(*south_, "UPDATE spares SET n = n - 1 WHERE n > 0"), "1");
    EXPECT_EQ(rows(*north_, "SELECT n FROM spares", true), "[[1]]");
    ASSERT_EQ(changed(*north_, "UPDATE spares SET n = n + 5"), "1");
    EXPECT_EQ(changed(*south_, "UPDATE spares SET n = n - 6"), "1");
  }
  ASSERT_EQ(changed(*north_,
                    "ALTER TABLE spares ADD COLUMN bin TEXT DEFAULT 'a';"
                    "CREATE UNIQUE INDEX one_in_a_bin ON spares(bin)"),
            "0");
  EXPECT_THAT(changed(*south_, "INSERT INTO spares(item) VALUES('nut')"),
              HasSubstr("has this bin already"));
  ASSERT_EQ(changed(*south_, "INSERT INTO spares(item, bin) VALUES('nut', 'b')"), "1");
  EXPECT_THAT(changed(*north_, "CREATE UNIQUE INDEX i ON spares(n)"), HasSubstr("equal values"));
  EXPECT_THAT(changed(*north_, "UPDATE spares SET revision = 1"), HasSubstr("IF REVISION"));
  EXPECT_THAT(changed(*north_, "DELETE FROM spares; DELETE FROM kv"), HasSubstr("other tables"));
}

TEST_F(Agreed, AGatewayAppliesWhatADeadOneWroteAfterEtcdCompacted) {
  DUNLIN_AGREED_FLEET(1, kAgreedSchema);
  ASSERT_EQ(changed(*south_, "INSERT INTO valve_locks(valve) VALUES('v1')"), "1");
  fleet_->broker().kill();
  south_->process().kill(SIGSTOP);
  ASSERT_EQ(changed(*north_, "CREATE TABLE later(a INTEGER PRIMARY KEY) MERGE agreed"), "0");
  ASSERT_EQ(changed(*north_, "DELETE FROM valve_locks"), "1");
  for (int i = 0; i < 300; ++i) {  // more writes than the journal keeps, and more rows than a page
    const std::string number = std::to_string(i);
    ASSERT_EQ(
        changed(*north_, "INSERT INTO later(a) VALUES(" + number + "), (-1 - " + number + ")"),
        "2");
  }
  north_->kill();
  DUNLIN_ASSERT_OK(etcd_->etcdctl({"compact", "300"}));
  south_->process().kill(SIGCONT);
  DUNLIN_ASSERT_OK(fleet_->broker().restart());
  const std::string counts = "SELECT count(*), (SELECT count(*) FROM valve_locks) FROM later";
  EXPECT_TRUE(gets(*south_, counts, "[[600,0]]"));
  EXPECT_TRUE(gets(*van_, counts, "[[600,0]]"));
  DUNLIN_ASSERT_OK(north_->start());
  EXPECT_EQ(changed(*north_, "DELETE FROM later WHERE a = 7"), "1");
  EXPECT_TRUE(north_->events("consensus_halted").empty());
}

TEST_F(Agreed, WithoutAQuorumOnlyAgreedWritesFail) {
  DUNLIN_AGREED_FLEET(3, kAgreedSchema);
  for (const std::size_t node : {0U, 1U, 2U}) etcd_->signal(node, SIGSTOP);
  std::atomic<int> answered = 0;
  const auto tables = SharedTables::connect(north_->data_dir());
  std::vector<std::jthread> writers;
  for (int i = 0; i < 4; ++i) {
    writers.emplace_back([&, i] {
      const std::string sql = next_serial(std::to_string(i));
      EXPECT_THAT(i == 0 ? tables->write(sql).error().context : write(*north_, sql).detail(),
                  testing::AnyOf(HasSubstr("nothing was written"), HasSubstr("may have happened")));
      ++answered;
    });
  }
  // Writes to ordinary tables must finish while the four agreed writes above still wait for etcd.
  for (int i = 0; i < 10; ++i) {
    EXPECT_EQ(changed(*north_, "REPLACE INTO kv VALUES('a', " + std::to_string(i) + ")"), "1");
    EXPECT_TRUE(tables->put("b", std::to_string(i)).ok());
  }
  EXPECT_EQ(answered, 0);
  writers.clear();

  etcd_->kill(1);
  etcd_->kill(2);
  etcd_->signal(0, SIGCONT);
  ASSERT_TRUE(eventually([&] { return north_->metric("dunlin_consensus_available") == 0; }));
  const SqlAnswer refused = write(*north_, next_serial("refused"));
  EXPECT_EQ(refused.status, 503);
  EXPECT_THAT(refused.detail(), HasSubstr("nothing was written: etcd"));
  EXPECT_THAT(rows(*north_, kAllSerials, true), HasSubstr("etcd"));
  EXPECT_EQ(rows(*north_, kAllSerials), "[]");
  EXPECT_FALSE(north_->events("consensus_unavailable").empty());

  DUNLIN_ASSERT_OK(etcd_->restart(1));
  ASSERT_TRUE(becomes_available(*north_));
  EXPECT_EQ(changed(*north_, next_serial("after")), "1");
  EXPECT_THAT(rows(*north_, kAllSerials, true), testing::Not(HasSubstr("refused")));
}

TEST_F(Agreed, CurrentReadsLeaveRoomForWrites) {
  DUNLIN_AGREED_FLEET(1, kAgreedSchema);
  etcd_->signal(0, SIGSTOP);
  std::atomic<int> refused = 0;
  std::vector<std::jthread> clients;
  for (int i = 0; i < 6; ++i) {
    clients.emplace_back([&] {
      refused += rows(*north_, kAllSerials, true).find("current reads") != std::string::npos;
    });
  }
  EXPECT_TRUE(eventually([&] { return refused == 4; })) << refused;
  // The limit on current reads also applies to clients of the local socket, not only to HTTP.
  EXPECT_THAT(SharedTables::connect(north_->data_dir())->write("CONSENSUS REFRESH").error().context,
              HasSubstr("current reads"));
  clients.emplace_back([&] { EXPECT_EQ(changed(*north_, next_serial("a")), "1"); });
  etcd_->signal(0, SIGCONT);
}

TEST_F(Agreed, ARestoredOrEmptyEtcdHaltsWritesUntilTheOperatorRecovers) {
  DUNLIN_AGREED_FLEET(1, kAgreedSchema);
  ASSERT_EQ(changed(*north_, next_serial("a")), "1");
  const std::string snapshot = etcd_->snapshot().value();
  ASSERT_EQ(changed(*north_, next_serial("b")), "1");
  // The cluster keeps its id here, so only the gateways' rows reveal the loss.
  for (const std::string& restored : {snapshot, std::string()}) {
    DUNLIN_ASSERT_OK(etcd_->replace(restored, "first"));
    expect_halted(*north_);
    expect_halted(*south_);
    ASSERT_EQ(north_->dunlin({"sql", "CONSENSUS RECOVER"}).code, 0) << north_->log();
    ASSERT_EQ(changed(*north_, next_serial(restored.empty() ? "d" : "c")), "1");
    ASSERT_TRUE(becomes_available(*south_)) << south_->log();
  }
  ASSERT_EQ(changed(*south_, next_serial("e")), "1");
  EXPECT_TRUE(gets(*van_, kAllSerials, R"([[1,"a"],[2,"b"],[3,"c"],[4,"d"],[5,"e"]])"));
}

TEST_F(Agreed, AGatewayThatMissedTheLostWritesDoesNotRepeatANumber) {
  DUNLIN_AGREED_FLEET(1, kAgreedSchema);
  const std::string snapshot = etcd_->snapshot().value();
  fleet_->broker().kill();
  south_->kill();
  ASSERT_EQ(changed(*north_, next_serial("a")), "1");
  north_->kill();
  DUNLIN_ASSERT_OK(etcd_->replace(snapshot, "second"));
  DUNLIN_ASSERT_OK(south_->start());
  expect_halted(*south_);
  DUNLIN_ASSERT_OK(north_->start());
  ASSERT_EQ(changed(*north_, "CONSENSUS RECOVER"), "1");
  ASSERT_EQ(changed(*south_, next_serial("b")), "1");
  EXPECT_EQ(rows(*south_, kAllSerials), R"([[1,"a"],[2,"b"]])");
}

TEST_F(Agreed, AWriteAfterTheRecoveryBeatsALostOneThatArrivesLater) {
  DUNLIN_AGREED_FLEET(1, kAgreedSchema);
  ASSERT_EQ(changed(*south_, next_serial("a")), "1");
  const std::string snapshot = etcd_->snapshot().value();
  fleet_->broker().kill();
  south_->kill();
  ASSERT_EQ(changed(*north_, next_serial("lost")), "1");
  for (int i = 0; i < 9; ++i)  // the lost row gets more revisions than south makes below
    ASSERT_EQ(changed(*north_, "UPDATE serials SET device = device || '!' WHERE number = 2"), "1");
  ASSERT_EQ(changed(*north_, next_serial("b")), "1");
  north_->kill();
  DUNLIN_ASSERT_OK(etcd_->replace(snapshot, "second"));
  DUNLIN_ASSERT_OK(fleet_->broker().restart());
  DUNLIN_ASSERT_OK(south_->start());
  expect_halted(*south_);
  ASSERT_EQ(changed(*south_, "CONSENSUS RECOVER"), "0");
  ASSERT_EQ(changed(*south_, next_serial("b")), "1");

  DUNLIN_ASSERT_OK(north_->start());
  const std::string both = R"([[1,"a"],[2,"b"],[3,"b"]])";
  ASSERT_TRUE(gets(*south_, kAllSerials, both));
  const std::vector<nlohmann::json> dropped = south_->events("consensus_row_dropped");
  ASSERT_EQ(dropped.size(), 1U) << south_->log();
  EXPECT_EQ(dropped[0]["table"], "serials");
  EXPECT_EQ(dropped[0]["key"], "2");
  expect_halted(*south_);
  ASSERT_EQ(changed(*south_, "CONSENSUS RECOVER"), "1");
  const std::vector<nlohmann::json> twins = south_->events("consensus_unique_broken");
  ASSERT_EQ(twins.size(), 1U) << south_->log();
  EXPECT_EQ(twins[0]["key"], "3");
  EXPECT_EQ(twins[0]["other_key"], "2");
  EXPECT_EQ(rows(*north_, kAllSerials, true), both);
  EXPECT_EQ(changed(*north_, "UPDATE serials SET device = 'c' WHERE number = 3"), "1");
  EXPECT_TRUE(gets(*van_, kAllSerials, R"([[1,"a"],[2,"b"],[3,"c"]])"));
}

TEST_F(Agreed, ARecoveryRefusesAForgedRevision) {
  DUNLIN_AGREED_FLEET(1, kAgreedSchema);
  const std::string snapshot = etcd_->snapshot().value();
  const std::string keys = etcd_->etcdctl({"get", "--prefix", "--keys-only", "dunlin/"}).value();
  const std::string key = keys.substr(0, keys.find('\n'));
  ASSERT_THAT(key, testing::EndsWith("/head"));
  const auto head = [&] { return etcd_->etcdctl({"get", "--print-value-only", key}).value(); };
  // The next write gets the highest revision that a head can have.
  const std::string forged =
      std::regex_replace(head(), std::regex("^\\d+ (.*)\n"), "1152921504606846974 $1");
  DUNLIN_ASSERT_OK(etcd_->etcdctl({"put", key, forged}));
  ASSERT_EQ(changed(*north_, next_serial("a")), "1");
  DUNLIN_ASSERT_OK(etcd_->replace(snapshot, "first"));
  expect_halted(*north_);
  EXPECT_THAT(changed(*north_, "CONSENSUS RECOVER"), HasSubstr("of serials [1] is forged"));
  EXPECT_THAT(head(), testing::StartsWith("2 "));
}

TEST_F(Agreed, ASlowStatementIsRefusedAndHasNoUnknownOutcome) {
  DUNLIN_AGREED_FLEET(1, kAgreedSchema);
  const SqlAnswer answer = write(*north_,
                                 "INSERT INTO serials(number) WITH RECURSIVE n(i) AS (SELECT 1"
                                 " UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n");
  EXPECT_THAT(answer.detail(), HasSubstr("takes too long"));
  EXPECT_EQ(answer.status, 413);
}

// Runs each block of commands in the guide, and expects the text that follows the block.
TEST_F(Agreed, CommandsOfTheGuidePrintTheDocumentedOutput) {
  start(1);
  if (IsSkipped() || HasFatalFailure()) return;
  const auto words = [](const std::string& text) {
    return std::regex_replace(" " + text + " ", std::regex("\\s+"), " ");
  };
  std::ifstream guide(DUNLIN_SOURCE_DIR "/docs/guides/tables.md");
  for (std::string line; std::getline(guide, line);)
    if (line == "## Agreed tables") break;
  std::string printed;
  for (std::string fence; std::getline(guide, fence);) {
    std::string block;
    if (!fence.starts_with("```")) continue;
    for (std::string line; std::getline(guide, line) && line != "```";) block += line + "\n";
    if (fence.starts_with("```text")) {
      EXPECT_THAT(words(printed) + " ", HasSubstr(words(block).substr(1)));
    } else if (fence.starts_with("```sh")) {
      const std::string script = "set -e; dunlin() { " + built_program("dunlin") +
                                 " \"$@\" --data-dir " + north_->data_dir() + "; }\n" + block;
      const std::string output = fleet_->folder().write("guide.out", "");
      const bool fails = block.find("n - 2") != block.npos || block.find("'bob'") != block.npos;
      EXPECT_EQ(run_program({"sh", {"-c", script}, {}, output}) != 0, fails) << block;
      printed = read_small_file(output).value();
    }
  }
  EXPECT_EQ(rows(*north_, "SELECT count(*) FROM locks"), "[[0]]");
}

TEST_F(Agreed, AGatewayShowsAClientCertificate) {
  DUNLIN_AGREED_FLEET(1, kAgreedSchema);
  Authority authority("etcd");
  const Authority::Signed own = authority.sign("node", "IP:127.0.0.1");
  const std::string url = "https://127.0.0.1:" + std::to_string(etcd_->port(0));
  etcd_->kill(0);
  DUNLIN_ASSERT_OK(
      etcd_->restart(0, {"--listen-client-urls=" + url, "--advertise-client-urls=" + url,
                         "--client-cert-auth", "--trusted-ca-file=" + authority.ca_file,
                         "--cert-file=" + own.cert_file, "--key-file=" + own.key_file}));
  for (Member* const gateway : {north_, south_}) {
    gateway->configure([&](Member::Options& options) {
      options.more = "[consensus]\nurl = '" + url + "'\nca_file = '" + authority.ca_file +
                     "'\ntimeout = '1s'\n";
      if (gateway == north_)
        options.more += "cert_file = '" + own.cert_file + "'\nkey_file = '" + own.key_file + "'\n";
    });
    gateway->stop();
    DUNLIN_ASSERT_OK(gateway->start());
  }
  EXPECT_TRUE(eventually([&] { return changed(*north_, next_serial("a")) == "1"; }))
      << north_->log();
  EXPECT_THAT(changed(*south_, next_serial("b")), HasSubstr("nothing was written"));
}

TEST_F(Agreed, AGatewaySignsInWithAPassword) {
  DUNLIN_AGREED_FLEET(1, kAgreedSchema);
  DUNLIN_ASSERT_OK(etcd_->etcdctl({"user", "add", "root:sesame"}));
  DUNLIN_ASSERT_OK(etcd_->etcdctl({"auth", "enable"}));
  EXPECT_THAT(changed(*south_, next_serial("a")), HasSubstr("nothing was written"));
  const std::string file = fleet_->folder().write("etcd.password", "sesame\n");
  north_->configure([&](Member::Options& options) {
    options.more += "username = 'root'\npassword_file = '" + file + "'\n";
  });
  north_->stop();
  DUNLIN_ASSERT_OK(north_->start());
  EXPECT_EQ(changed(*north_, next_serial("a")), "1");
  etcd_->kill(0);  // etcd forgets its tokens
  DUNLIN_ASSERT_OK(etcd_->restart(0));
  EXPECT_TRUE(eventually([&] { return changed(*north_, next_serial("b")) == "1"; }))
      << north_->log();
  EXPECT_THAT(north_->log(), testing::Not(HasSubstr("sesame")));
}

}  // namespace
}  // namespace dunlin::test
