// People take images of cards at any moment, and write any image to any board, again and again.
// In the end each gateway must agree with this model of readings and of additions to counters:
// - Nothing counts twice, and each reading is unchanged, in its stream and under its device.
// - All that a gateway had when a card was overwritten is still there.
// - All that is durable on a living card has arrived, or is declared lost. A copy may also keep
//   entries that conflict with those of its restored original, if its status says so.
#include "common/base/telemetry/log.h"
#include "common/security/board.h"
#include "tests/simulation/archive.h"
#include "tests/simulation/run.h"
#include "tests/simulation/tables/sim_tables.h"
#include "tests/support/temp_dir.h"

namespace dunlin::simulation {
namespace {

using namespace std::chrono_literals;

// Each bit of (seed - 1) leaves out one hazard. Seed 1 has them all, and the seeds that fail
// show which hazards a bug needs.
enum class Hazard { copies, second_gateway, truncation, small_disks, counters, faults };
constexpr const char* kHazardNames[] = {"copies",      "two gateways", "truncation",
                                        "small disks", "counters",     "faults"};

bool has_hazard(std::uint64_t seed, Hazard hazard) {
  return (((seed - 1) >> static_cast<unsigned>(hazard)) & 1) == 0;
}

ClusterOptions card_fleet_options(const RunOptions& run) {
  ClusterOptions options = random_options(run.seed);
  options.agents = 2;
  options.gateways = has_hazard(run.seed, Hazard::second_gateway) ? 2 : 1;
  options.light = options.real_stores = true;
  options.trace = run.trace;
  if (has_hazard(run.seed, Hazard::counters))
    options.interest = [](std::size_t) { return replication::Interest{.tables = true}; };
  if (has_hazard(run.seed, Hazard::faults)) options.link.loss = options.link.duplicate = 0.02;
  if (has_hazard(run.seed, Hazard::small_disks)) options.space_every = 1s;
  for (replication::TrackPolicy& track : options.origin.tracks) {
    track.flush_interval /= 4;
    if (has_hazard(run.seed, Hazard::small_disks)) track.bytes_max = 3000;
  }
  return options;
}

// Each addition has an octal digit of a counter to itself, which tells how often it has counted.
struct CounterDigit {
  explicit CounterDigit(std::uint64_t addition)
      : row(addition % 4 + addition / 80 * 4), shift(addition / 4 % 20 * 3) {}
  std::uint64_t row, shift;
};

class CardFleet {
 public:
  explicit CardFleet(const RunOptions& options);
  RunResult run();

 private:
  // Additions have the ids below this one, and readings have the others.
  static constexpr std::uint64_t kFirstReading = 1'000'000;
  struct Card {
    std::size_t board = 0;  // the last one that has run it
    std::string identity;   // a real folder with its keys, which never changes
    std::set<std::uint64_t> durable;
    std::set<NodeId> conflicts;  // the former keys that its status warns of
    std::any disk;               // only in an image
  };
  struct Recorded {
    NodeId device;
    Reading reading;
  };
  struct Arrived {
    std::map<std::uint64_t, std::vector<std::string>> places;  // by id
    std::map<NodeId, std::uint64_t> lost;                      // readings that will never come
    Problems problems;
  };

  bool has(Hazard hazard) const { return has_hazard(cluster_.options().seed, hazard); }
  std::uint64_t draw(std::uint64_t end) { return cluster_.random().below(end); }
  std::size_t any_board() { return cluster_.first_agent() + draw(cards_.size()); }
  void on_output(std::size_t node, const replication::Output& output);
  void act();
  void record(std::size_t board);
  void add(std::size_t board);
  void stop(std::size_t node);
  void set_online(std::size_t node, bool online);
  const Card& card_of(std::size_t board);
  void recognise(std::size_t board);
  void take_image(std::size_t board);
  void write_image(std::size_t board);
  void maintain_history(std::size_t gateway, bool truncates);
  void find_readings(std::size_t gateway, Arrived& arrived);
  Arrived arrived_at(std::size_t node);
  Problems check(std::size_t node);
  Problems heal_and_check();

  Cluster cluster_;
  Sensors sensors_{cluster_.random().next(), kFirstReading};
  std::deque<SimTables> tables_;       // by node; empty without counters
  std::deque<Archive> archives_;       // by gateway
  std::map<std::size_t, Card> cards_;  // by board
  std::vector<Card> images_;
  test::TempDir identities_;
  std::map<std::string, std::uint64_t> keys_;  // a repeatable key for each real, random one
  std::uint64_t folders_ = 0, additions_ = 0, stream_suffix_ = 0;
  bool interrupts_repair_ = false, warned_ = false;
  std::map<std::uint64_t, Recorded> recorded_;
  std::set<std::uint64_t> acknowledged_;
};

CardFleet::CardFleet(const RunOptions& options) : cluster_(card_fleet_options(options)) {
  telemetry::set_level(
      telemetry::Level::error);  // hides warnings about the expected table rebuilds
  for (std::size_t node = 0; node < cluster_.size(); ++node) {
    if (has(Hazard::counters)) tables_.emplace_back(cluster_, node, true);
    if (node < cluster_.gateways()) {
      archives_.emplace_back(cluster_, node);
    } else {
      stop(node);
      recognise(node);
      cluster_.start(node);
    }
  }
  cluster_.watch(std::bind_front(&CardFleet::on_output, this));
  if (has(Hazard::second_gateway) && draw(2) == 0) cluster_.abandon(1);  // it joins late
  const std::string sql = "CREATE TABLE counts(id INTEGER PRIMARY KEY, n INTEGER COUNTER)";
  if (has(Hazard::counters) && !(tables_[0].work() && tables_[0].write(sql, [] {})))
    cluster_.on_problem(sql);
  cluster_.run_for(5s);
}

// ---- what happens ----

void CardFleet::on_output(std::size_t node, const replication::Output& output) {
  if (has(Hazard::counters)) tables_[node].on_output(output);
  const auto* notice = std::get_if<replication::Notice>(&output);
  if (notice != nullptr && notice->kind == replication::Notice::Kind::fork &&
      cluster_.node(node).options().replica.former_nodes.contains(notice->node))
    cards_[node].conflicts.insert(notice->node);
  const auto* write = std::get_if<replication::Write>(&output);
  if (!interrupts_repair_ || !cards_.contains(node) || write == nullptr || !write->stands_alone())
    return;
  interrupts_repair_ = false;
  cluster_.after(Duration(draw(20'000)), [this, node] { take_image(node); });
}

void CardFleet::act() {
  const std::size_t board = any_board(), gateway = draw(cluster_.gateways());
  const std::uint64_t what = draw(100);
  if (what < 15) {
    take_image(board);
  } else if (what < 35) {
    write_image(board);
  } else if (what < 60) {
    set_online(board, draw(3) != 0);
  } else if (what < 68) {
    stream_suffix_ += 1;
  } else if (what < 70) {
    for (int restart = 0; restart < 36; ++restart) {
      stop(board);
      cluster_.start(board);
      record(board);
      cluster_.run_for(1300ms);
    }
  } else if (cluster_.gone(gateway)) {
    if (draw(3) == 0) cluster_.bring_back(gateway);
  } else if (what < 88 || !has(Hazard::faults)) {
    maintain_history(gateway, has(Hazard::truncation));
  } else if (what < 93) {
    stop(gateway);
    cluster_.start(gateway);
  } else if (what < 98) {
    cluster_.partition_for(gateway, Duration(draw(10'000'000)));
  } else {
    cluster_.stop_broker_for(Duration(draw(5'000'000)));
  }
}

void CardFleet::record(std::size_t board) {
  SimNode& node = cluster_.node(board);
  node.run(cluster_.now());
  Sensors::Batch batch = sensors_.next(3, node.moment().utc, !node.moment().synchronised());
  if (draw(4) == 0) batch.append.schema.name += "." + std::to_string(stream_suffix_);
  for (auto& [id, reading] : batch.readings) {
    reading.stream = batch.append.schema.name;
    recorded_[id] = {node.id(), reading};
    cluster_.trace(node.client_id() + " records " + std::to_string(id));
  }
  (void)node.append(std::move(batch));  // a refused reading never becomes durable
}

void CardFleet::add(std::size_t board) {
  if (!has(Hazard::counters) || !tables_[board].work()) return;
  const std::uint64_t id = additions_++;
  recorded_[id].device = cluster_.node(board).id();
  const CounterDigit digit(id);
  const std::string amount = "(1 << " + std::to_string(digit.shift) + ")";
  cluster_.trace(cluster_.node(board).client_id() + " makes addition " + std::to_string(id));
  tables_[board].write("INSERT INTO counts VALUES(" + std::to_string(digit.row) + ", " + amount +
                           ") ON CONFLICT DO UPDATE SET n = n + " + amount,
                       [this, board, id] { cards_[board].durable.insert(id); });
}

void CardFleet::stop(std::size_t node) {
  if (cards_.contains(node)) cards_[node].conflicts.clear();
  cluster_.crash(node, draw(2) == 0 ? SimNode::Death::power : SimNode::Death::process);
}

void CardFleet::set_online(std::size_t node, bool online) {
  const std::string client = cluster_.node(node).client_id();
  cluster_.trace(client + (online ? " is back" : " is cut off"));
  if (!online) return cluster_.bus().partition(client);
  cluster_.bus().heal(client);
  cluster_.bus().break_link(client);
}

const CardFleet::Card& CardFleet::card_of(std::size_t board) {
  const std::set<std::uint64_t>& promised = cluster_.node(board).ledger().promised();
  cards_[board].durable.insert(promised.begin(), promised.end());
  return cards_[board];
}

// Lets the product decide under which key a stopped board runs its card.
void CardFleet::recognise(std::size_t board) {
  Card& card = cards_[board];
  const std::string folder = identities_.file(std::to_string(++folders_));
  std::filesystem::create_directory(folder);
  if (!card.identity.empty()) std::filesystem::copy(card.identity, folder);
  card.identity = folder;
  card.board = board;
  const Result<security::Board> found = security::recognise_copy(
      folder, {.serial = "dt:" + std::to_string(board), .configured_name = "", .name = "pond"});
  if (!found.ok()) return cluster_.on_problem(found.error().message());
  keys_.try_emplace(found->own.node, cluster_.first_agent() + keys_.size());
  std::vector<std::uint64_t> keys;
  for (const auto& former : found->formers) keys.push_back(keys_.at(former.node.to_string()));
  keys.push_back(keys_.at(found->own.node));
  cluster_.node(board).set_keys(keys);
  if (cluster_.node(cluster_.first_agent()).id() == cluster_.node(cluster_.size() - 1).id())
    cluster_.on_problem("two boards record as one device");
}

void CardFleet::take_image(std::size_t board) {
  stop(board);
  cluster_.trace(cluster_.node(board).client_id() + " gives image " +
                 std::to_string(images_.size()));
  images_.push_back(card_of(board));
  images_.back().disk = cluster_.node(board).backup();
  cluster_.start(board);
}

void CardFleet::write_image(std::size_t board) {
  if (images_.empty()) return take_image(board);
  const std::size_t image = draw(images_.size());
  if (!has(Hazard::copies)) board = images_[image].board;
  for (std::size_t gateway = 0; gateway < cluster_.gateways(); ++gateway) {
    if (cluster_.gone(gateway)) continue;
    for (const auto& [id, places] : arrived_at(gateway).places) acknowledged_.insert(id);
  }
  SimNode& node = cluster_.node(board);
  cards_[board] = images_[image];
  cluster_.restore(board, std::exchange(cards_[board].disk, {}));
  recognise(board);
  cluster_.trace(node.client_id() + " runs image " + std::to_string(image) + " as " +
                 node.id().to_string());
  set_online(board, draw(2) == 0);
  cluster_.start(board);
  interrupts_repair_ = draw(3) == 0;
}

void CardFleet::maintain_history(std::size_t gateway, bool truncates) {
  const bool alone = cluster_.gateways() == 1 || cluster_.gone(1 - gateway);
  Archive* const peer = alone ? nullptr : &archives_[1 - gateway];
  if (peer != nullptr) archives_[gateway].copy_from(*peer);
  if (truncates) archives_[gateway].truncate(peer);
}

// ---- the model ----

void CardFleet::find_readings(std::size_t gateway, Arrived& arrived) {
  std::map<std::tuple<NodeId, Epoch, std::uint64_t>, StreamSchema> schemas;
  const auto take = [&](const LogId& log, Seq seq, const Samples& samples) {
    const std::string place = log.to_string() + " " + std::to_string(seq);
    const StreamSchema& schema = schemas[{log.node, log.epoch, samples.stream}];
    warned_ = warned_ || schema.name == "@repeats";
    if (schema.name.starts_with('@')) return;
    for (std::size_t row = 0; row < samples.rows.size(); ++row) {
      const auto known = recorded_.find(id_of(schema, samples, row));
      if (known == recorded_.end())
        return arrived.problems.push_back("has readings without their definition in " + place);
      const std::string wrong = known->second.device == log.node
                                    ? compare(known->second.reading, schema, samples, row)
                                    : "belongs to another device";
      if (!wrong.empty()) arrived.problems.push_back("has a reading that " + wrong + ": " + place);
      arrived.places[known->first].push_back(place);
    }
  };
  for (const auto& [id, log] : archives_[gateway].read()) {
    std::uint64_t lost = log.state.lost_readings();
    for (const auto& [seq, entry] : log.entries) {
      if (log.state.lost().contains(seq)) lost -= std::min(lost, count_readings(entry));
      for (const Op& op : entry.ops) {
        if (const auto* define = std::get_if<Define>(&op))
          schemas[{id.node, id.epoch, define->id}] = define->schema;
        if (const auto* samples = std::get_if<Samples>(&op)) take(id, seq, *samples);
      }
    }
    arrived.lost[id.node] += lost;
  }
}

// Finds the additions that a node counts, and the readings of a gateway.
CardFleet::Arrived CardFleet::arrived_at(std::size_t node) {
  Arrived arrived;
  if (node < cluster_.gateways()) find_readings(node, arrived);
  if (has(Hazard::counters)) tables_[node].work();
  std::map<std::uint64_t, std::uint64_t> counters;
  for (std::uint64_t id = 0; id < additions_; ++id) {
    const CounterDigit digit(id);
    const std::string row = std::to_string(digit.row);
    if (!counters.contains(digit.row)) {
      const std::string sum = tables_[node].query("SELECT sum(n) FROM counts WHERE id = " + row);
      counters[digit.row] = std::strtoull(sum.c_str(), nullptr, 10);
    }
    if (const std::uint64_t times = (counters[digit.row] >> digit.shift) & 7; times > 0)
      arrived.places[id].assign(times, "counter " + row);
  }
  return arrived;
}

Problems CardFleet::check(std::size_t node) {
  Arrived arrived = arrived_at(node);
  Problems& problems = arrived.problems;
  std::set<std::string> reported;
  const auto report = [&](std::string what, std::uint64_t id, const std::string& more) {
    what += id < kFirstReading ? " addition " : " reading ";
    if (reported.insert(what).second) problems.push_back(what + std::to_string(id) + more);
  };
  for (const auto& [id, places] : arrived.places) {
    if (places.size() > 1) report("repeats", id, ": " + places[0] + " and " + places[1]);
  }
  std::set<std::uint64_t> due = acknowledged_;
  for (std::size_t board = cluster_.first_agent(); board < cluster_.size(); ++board) {
    const Card& card = card_of(board);
    for (const std::uint64_t id : card.durable) {
      if (!card.conflicts.contains(recorded_[id].device)) due.insert(id);
    }
  }
  for (const std::uint64_t id : due) {
    const bool reading = id >= kFirstReading;
    if (arrived.places.contains(id) || (reading && cards_.contains(node))) continue;
    if (acknowledged_.contains(id)) {
      report("lacks the acknowledged", id, "");
    } else if (reading && has(Hazard::small_disks) && arrived.lost[recorded_[id].device] > 0) {
      arrived.lost[recorded_[id].device] -= 1;
    } else {
      report("lacks the durable", id, "");
    }
  }
  for (std::string& problem : problems) problem = cluster_.node(node).client_id() + " " + problem;
  return problems;
}

Problems CardFleet::heal_and_check() {
  interrupts_repair_ = false;
  for (std::size_t node = 0; node < cluster_.size(); ++node) {
    cluster_.bring_back(node);
    set_online(node, true);
    cluster_.node(node).options().space_every *= 60;
  }
  cluster_.heal();
  // The wait outlasts every pause of a repair, which could still double something.
  for (int round = 0; round < 5; ++round) {
    for (std::size_t gateway = 0; gateway < cluster_.gateways(); ++gateway)
      maintain_history(gateway, false);
    for (SimTables& tables : tables_) tables.work();
    cluster_.run_for(5min);
  }
  Problems problems;
  for (std::size_t node = 0; node < cluster_.size(); ++node)
    std::ranges::move(check(node), std::back_inserter(problems));
  problems.insert(problems.begin(), cluster_.problems().begin(), cluster_.problems().end());
  return problems;
}

RunResult CardFleet::run() {
  for (std::uint64_t acts = 15 + draw(25); acts > 0; --acts) {
    for (std::uint64_t writes = draw(12); writes > 0; --writes) {
      record(any_board());
      add(any_board());
      cluster_.run_for(Duration(draw(2) == 0 ? draw(20'000) : draw(1'500'000)));
    }
    acts == 2 ? write_image(any_board()) : act();
  }
  std::string about = "restores";
  for (std::size_t i = 0; i < std::size(kHazardNames); ++i) {
    if (has(static_cast<Hazard>(i))) about += std::string(", ") + kHazardNames[i];
  }
  Problems problems = heal_and_check();
  for (std::size_t gateway = 0; gateway < cluster_.gateways(); ++gateway) {
    if (!cluster_.node(gateway).contents()->forked.empty()) about += ", forked";
  }
  if (warned_) about += ", warned";
  return finish(cluster_, std::move(problems), about);
}

const Register kCards{{"cards", "cards are copied and restored at random",
                       [](const RunOptions& options) { return CardFleet(options).run(); }}};

}  // namespace
}  // namespace dunlin::simulation
