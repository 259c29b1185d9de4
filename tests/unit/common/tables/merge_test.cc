// Tests that replicated tables converge. Nodes with wrong clocks write at random, changes arrive
// reordered or repeated, snapshots replace logs, and a node joins late. Every node must end with
// the same tables as a simple reference model.
#include "common/tables/merge.h"

#include <gtest/gtest.h>

#include <map>
#include <random>
#include <set>

#include "tests/unit/common/tables/replica.h"

namespace dunlin::tables {
namespace {

using fixture::kNow;
using fixture::Replica;

struct ModelStamp {
  std::int64_t time = 0;
  int node = 0;
  auto operator<=>(const ModelStamp&) const = default;
};
struct ModelCell {
  std::int64_t value = 0;
  ModelStamp stamp;
};
// One row change in the reference model. `cells` maps these names to their new values:
// - "a" and "b" are plain columns, and "m" is a column that keeps its maximum.
// - "n<node>" is a node's share of a counter.
// - "row" records whether the row exists. For a delete, its value is the latest stamp that it saw.
struct ModelOp {
  int key = 0;
  int generation = 0;
  std::map<std::string, ModelCell> cells;
};

struct ModelTable {
  std::map<int, ModelOp> rows;
  int self = 0;

  void join(const ModelOp& op) {
    ModelOp& row = rows[op.key];
    if (op.generation < row.generation) return;
    if (op.generation > row.generation) row = {op.key, op.generation, {}};
    for (const auto& [name, cell] : op.cells) {
      const auto known = row.cells.find(name);
      if (op.generation % 2 == 0 && known != row.cells.end() && known->second.stamp.node == self &&
          cell.stamp.time <= latest(op.key))
        continue;
      const bool wins =
          known == row.cells.end() ||
          (name == "m" && cell.value != known->second.value ? cell.value > known->second.value
                                                            : cell.stamp > known->second.stamp);
      if (wins) row.cells[name] = cell;
    }
  }

  std::int64_t latest(int key) {
    std::int64_t time = 0;
    for (const auto& [name, cell] : rows[key].cells)
      time = std::max({time, cell.stamp.time, name == "row" ? cell.value : 0});
    return time;
  }

  std::string text() const {
    std::string out;
    for (const auto& [key, row] : rows) {
      if (row.generation % 2 == 0) continue;
      out += std::to_string(key);
      for (const char* name : {"a", "b", "m"}) {
        const auto cell = row.cells.find(name);
        out += "|" + (cell == row.cells.end() ? "" : std::to_string(cell->second.value));
      }
      std::int64_t sum = 0;
      for (const auto& [name, cell] : row.cells) sum += name[0] == 'n' ? cell.value : 0;
      out += "|" + std::to_string(sum) + "\n";
    }
    return out;
  }
};

// A replica and its reference model. Entry i of the replica's log corresponds to ops[i].
struct Pair {
  explicit Pair(int n) : number(n), replica(static_cast<std::uint8_t>(n)), model{.self = n} {}

  int number;
  Replica replica;
  ModelTable model;
  std::vector<std::vector<ModelOp>> ops;
  std::set<std::pair<int, Seq>> read;

  void append(const ModelOp& op) {
    ops.push_back({op});
    model.join(op);
  }

  std::string text() const { return replica.query("SELECT id, a, b, m, n FROM t ORDER BY id"); }

  void write(std::mt19937_64& random, UtcMicros now) {
    const auto draw = [&](int end) {
      return static_cast<int>(random() % static_cast<unsigned>(end));
    };
    const int key = draw(6), value = draw(1000);
    ModelOp row = model.rows[key];
    const bool exists = row.generation % 2 == 1;
    const int what = exists ? draw(8) : -1;
    // A delete beats concurrent updates whatever its timestamp, so it needs no later one.
    const bool erase = exists && what < 2;
    const ModelStamp stamp{std::max(now + replica.clock, erase ? 0 : model.latest(key) + 1),
                           number};
    ModelOp op{key, row.generation, {}};
    const std::string own = "n" + std::to_string(number), where = " WHERE id = ?1";
    std::string sql;
    if (!exists) {
      ++op.generation;
      const bool bare = draw(4) == 0;
      sql = bare ? "INSERT INTO t(id) SELECT ?1 WHERE ?2 >= 0"
                 : "INSERT INTO t(id, a, n) VALUES(?1, ?2, ?2 + 1)";
      if (bare) op.cells["row"] = {0, stamp};
      if (!bare) {
        op.cells["a"] = {value, stamp};
        op.cells[own] = {value + 1, stamp};
      }
    } else if (erase) {
      ++op.generation;
      op.cells["row"] = {model.latest(key), stamp};
      sql = "DELETE FROM t WHERE id = ?1 AND ?2 >= 0";
    } else if (what < 5) {
      const std::string column = draw(2) == 0 ? "a" : "b";
      op.cells[column] = {value, stamp};
      sql = "UPDATE t SET " + column + " = ?2" + where;
    } else if (what < 6) {
      if (!row.cells.contains("m") || row.cells["m"].value < value) op.cells["m"] = {value, stamp};
      sql = "UPDATE t SET m = ?2" + where;
    } else {
      op.cells[own] = {row.cells[own].value + value + 1, stamp};
      sql = "UPDATE t SET n = n + ?2 + 1" + where;
    }
    const std::size_t before = replica.log().size();
    replica.write(Sql{sql, {key, value}}, now);
    ASSERT_EQ(replica.log().size() - before, op.cells.empty() ? 0U : 1U) << sql;
    if (!op.cells.empty()) append(op);
  }

  void compact() {
    std::vector<ModelOp> all;
    for (const auto& [key, row] : model.rows) {
      ModelOp op{key, row.generation, {}};
      for (const auto& [name, cell] : row.cells) {
        if (cell.stamp.node == number) op.cells[name] = cell;
      }
      if (row.generation % 2 == 0 && !op.cells.empty())
        op.cells["row"] = {0, {model.latest(key), number}};
      if (!op.cells.empty()) all.push_back(op);
    }
    replica.compact();
    ops.assign(replica.log().size(), {});  // the first entries may hold only definitions
    if (!all.empty()) ops.back() = all;
  }

  void pull(Pair& other, std::mt19937_64& random, bool everything) {
    std::vector<std::size_t> order(other.ops.size());
    for (std::size_t i = 0; i < order.size(); ++i) order[i] = i;
    std::shuffle(order.begin(), order.end(), random);
    for (const std::size_t i : order) {
      Entry entry = other.replica.log()[i];
      const bool fresh = !read.contains({other.number, entry.seq});
      if (!everything && random() % 2 == 0) continue;
      // Give a repeated change a new entry number, so that the replica does not skip it as already
      // read.
      if (!fresh) entry.seq += 1'000'000 + random() % 1'000'000;
      const Applied applied = replica.apply(other.replica.self(), {entry});
      ASSERT_EQ(applied.refused + applied.waiting, 0U);
      read.insert({other.number, entry.seq});
      for (const ModelOp& op : other.ops[i]) model.join(op);
    }
  }
};

void run(std::uint64_t seed) {
  SCOPED_TRACE("seed " + std::to_string(seed));
  std::mt19937_64 random(seed);
  std::vector<std::unique_ptr<Pair>> pairs;
  const auto add = [&] {
    pairs.push_back(std::make_unique<Pair>(static_cast<int>(pairs.size()) + 1));
    // Every node knows the table's definition, but only the first node writes it to its log.
    const Result<Written> made = pairs.back()->replica.tables().define(
        "CREATE TABLE t(id INTEGER PRIMARY KEY, a, b, m INTEGER MAX, n INTEGER COUNTER)", kNow);
    ASSERT_TRUE(made.ok() && pairs.back()->replica.tables().commit(9'000'000'000).ok());
  };
  for (int i = 0; i < 3; ++i) {
    add();
    constexpr std::int64_t kClocks[] = {0, 0, -50, 10'000, -10'000};
    pairs.back()->replica.clock = kClocks[random() % 5];
  }
  for (int time = 0; time < 100; ++time) {
    Pair& pair = *pairs[random() % pairs.size()];
    const std::uint64_t what = random() % 100;
    if (what < 60) {
      pair.write(random, kNow + time / 8);  // the division gives several writes the same timestamp
    } else if (what < 95) {
      Pair& other = *pairs[random() % pairs.size()];
      if (&other != &pair) pair.pull(other, random, false);
    } else {
      pair.compact();
    }
    if (time % 10 == 0) {
      ASSERT_EQ(pair.text(), pair.model.text()) << "step " << time;
    }
    if (testing::Test::HasFatalFailure()) return;
  }
  add();  // a node that joins late sees snapshots instead of the replaced entries
  for (const auto& reader : pairs) {
    for (const auto& writer : pairs) {
      if (reader != writer) reader->pull(*writer, random, true);
    }
  }
  for (const auto& pair : pairs) {
    EXPECT_EQ(pair->text(), pairs.front()->text()) << "node " << pair->number;
    EXPECT_EQ(pair->text(), pair->model.text()) << "node " << pair->number;
  }
}

TEST(Merge, ReplicasEndWithTheRowsOfTheModel) {
  for (std::uint64_t seed = 1; seed <= 20 && !testing::Test::HasFailure(); ++seed) run(seed);
}

// Tests the merge rules "most updates win" and "gateways win". The reference model lacks these
// rules, so the test compares the replicas with each other.
void run_row_rules(std::uint64_t seed) {
  SCOPED_TRACE("seed " + std::to_string(seed));
  std::mt19937_64 random(seed);
  Replica a(1), b(2), gateway(3, Role::gateway), late(4);
  const std::vector<Replica*> writers = {&a, &b, &gateway};
  a.clock = static_cast<std::int64_t>(random() % 3) * 1000;
  gateway.define("CREATE TABLE v(id INTEGER PRIMARY KEY, a, b DEFAULT 7) MERGE versions");
  gateway.define("CREATE TABLE g(id INTEGER PRIMARY KEY, a, b, n INTEGER COUNTER) MERGE gateways");
  fixture::exchange(writers);
  const char* statements[] = {"INSERT OR IGNORE INTO v(id, a) VALUES(?1, ?2)",
                              "INSERT OR IGNORE INTO g(id, a, n) VALUES(?1, ?2, ?2)",
                              "UPDATE v SET a = ?2 WHERE id = ?1",
                              "UPDATE v SET b = ?2 WHERE id = ?1",
                              "UPDATE g SET a = ?2 WHERE id = ?1",
                              "UPDATE g SET b = ?2, n = n + 1 WHERE id = ?1",
                              "DELETE FROM v WHERE id = ?1 AND ?2 % 3 = 0",
                              "DELETE FROM g WHERE id = ?1 AND ?2 % 3 = 0"};
  for (int time = 0; time < 80; ++time) {
    Replica& writer = *writers[random() % 3];
    const std::uint64_t what = random() % 100;
    if (what < 70) {
      const Sql sql{statements[random() % 8], {random() % 3, random() % 100}};
      const Result<Written> written = writer.tables().write(sql, kNow + time / 4 + writer.clock);
      // An agent's write is rejected if it would overwrite a value that a gateway wrote.
      if (written.ok() || written.error().code != Errc::untrusted) writer.keep(written);
    } else if (what < 95) {
      writer.pull(*writers[random() % 3]);
    } else {
      writer.compact();
    }
  }
  fixture::exchange({&a, &b, &gateway, &late});
  for (const char* sql : {"SELECT * FROM v ORDER BY id", "SELECT * FROM g ORDER BY id"}) {
    const std::string rows = a.query(sql);
    for (const Replica* other : {&b, &gateway, &late}) EXPECT_EQ(other->query(sql), rows) << sql;
  }
}

TEST(Merge, ReplicasAgreeOnVersionsAndGateways) {
  for (std::uint64_t seed = 1; seed <= 20 && !testing::Test::HasFailure(); ++seed) {
    run_row_rules(seed);
  }
}

TEST(Merge, AStateComesBackFromItsBytes) {
  const RowState state{5,
                       {{0, {kNow, 3}, 0, 0},
                        {4, {kNow, 3}, 0, 0},
                        {9, {kNow + 1, 1}, kNow, -7},
                        {9, {kNow + 1, 2}, kNow + 5, 0}}};
  const Bytes bytes = encode_row_state(state);
  const Result<RowState> back = decode_row_state(bytes);
  ASSERT_TRUE(back.ok());
  EXPECT_EQ(back->generation, 5U);
  EXPECT_EQ(back->cells, state.cells);
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    const Result<RowState> cut = decode_row_state(ByteView(bytes).first(size));
    EXPECT_TRUE(!cut.ok() || cut->cells.size() < state.cells.size());
  }
}

}  // namespace
}  // namespace dunlin::tables
