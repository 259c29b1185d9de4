// Ten years of gateways in virtual time, against a model that keeps every write. Each answer is
// right, or has a warning that covers the difference and that something in its past justifies.
// Each run draws a new seed, which DUNLIN_LIFETIME_SEED repeats.
//
// check: long
#include <gmock/gmock.h>

#include <filesystem>
#include <fstream>
#include <random>

#include "common/base/time/dated_ahead.h"
#include "common/base/time/wall_clock.h"
#include "gateway/corrections/preview.h"
#include "gateway/corrections/statement.h"
#include "gateway/corrections/undo.h"
#include "gateway/history/copier.h"
#include "gateway/history/scrubber.h"
#include "tests/support/compaction.h"
#include "tests/support/warnings.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::gateway::history::lifetime {
namespace {

constexpr UtcMicros kSecond = 1'000'000, kHour = 3600 * kSecond, kDay = 24 * kHour;
constexpr UtcMicros kBirth = 20'000 * kDay, kStep = 20 * kDay;
constexpr int kSteps = 183;
const std::array<std::string, 2> kStreams{"slow", "fast"}, kRooms{"hall", "cellar"};

// ---- the model ----

struct Sensor {
  std::size_t device, stream, room;
  auto operator<=>(const Sensor&) const = default;
};

struct Model {
  struct Write {
    UtcMicros at;  // when it was written
    std::int64_t value;
  };
  struct Correction {
    UtcMicros at;
    std::size_t stream, room;
    TimeSpan times;
    std::int64_t above;                  // selects greater values
    std::optional<std::int64_t> offset;  // adds this, or deletes
    bool undone = false;
  };
  std::map<Sensor, std::map<UtcMicros, std::vector<Write>>> writes;
  std::map<std::string, Correction> corrections;  // by id, in their order
  std::map<std::size_t, UtcMicros> revoked_from;  // by device

  std::map<UtcMicros, std::int64_t> values(const Sensor& sensor, TimeSpan times) {
    std::map<UtcMicros, std::int64_t> out;
    const auto revoked = revoked_from.find(sensor.device);
    const auto end = writes[sensor].upper_bound(times.last);
    for (auto point = writes[sensor].lower_bound(times.first); point != end; ++point) {
      std::optional<Write> last;
      for (const Write& each : point->second) {
        if (revoked == revoked_from.end() || each.at < revoked->second) last = each;
      }
      for (const auto& [id, c] : corrections) {
        if (!last || c.undone || c.at < last->at || c.stream != sensor.stream ||
            c.room != sensor.room || !c.times.contains(point->first) || last->value <= c.above)
          continue;
        c.offset ? void(last->value += *c.offset) : last.reset();
      }
      if (last) out[point->first] = last->value;
    }
    return out;
  }
};

// ---- the system ----

struct Device {
  std::unique_ptr<security::NodeKey> key = *security::NodeKey::generate();
  Epoch epoch{0};
  std::map<LogId, std::pair<Seq, Hash>> heads;

  std::vector<SegmentRecord> sign(Track track, UtcMicros now, std::vector<Op> ops) {
    const LogId log{key->node(), epoch, track};
    auto& [seq, hash] = heads.try_emplace(log, 0, chain_start(log)).first->second;
    Chain chain;
    const Hlc clock = Hlc::of(static_cast<std::uint64_t>(now / 1000), 0);
    const Hash before = std::exchange(hash, chain.add({++seq, clock, std::move(ops)}, hash)->after);
    return *build_segments(log, before, 0, chain, *key);
  }
};

struct Gateway {
  test::TempDir folder;
  const std::string path = folder.file("log.db");
  NodeId id;
  std::optional<storage::LogStore> store;
  std::optional<Compactor> compactor;
  std::optional<Copier> copier;
  std::vector<PeerMessage> inbox;
  std::size_t delivered = 0, backed_up = 0;  // so many of the fleet's changes
  std::int64_t tasks_left = -1;              // until it is killed, or its disk is full
  Errc failure = Errc::closed;
};

class Lifetime : public testing::TestWithParam<bool> {
 protected:
  static bool is_fleet() { return GetParam(); }
  static std::uint64_t seed() {
    const char* const given = std::getenv("DUNLIN_LIFETIME_SEED");
    static const std::uint64_t drawn = std::random_device()() % 32768;
    return given != nullptr ? std::stoull(given) : drawn;
  }
  static void must(const auto& result, int line = __builtin_LINE()) {
    EXPECT_TRUE(result.ok()) << "line " << line << ": " << result.error().message();
  }
  std::int64_t below(std::int64_t limit) {
    return static_cast<std::int64_t>(random_.below(static_cast<std::uint64_t>(limit)));
  }
  bool one_in(std::int64_t count) { return below(count) == 0; }
  Sensor any_sensor() { return {random_.below(2), random_.below(2), random_.below(2)}; }
  Gateway& any_gateway() { return gateways_[random_.below(gateways_.size())]; }
  UtcMicros moment() { return now_ += kSecond; }
  // Returns a time at which a sensor has written: of the last months, or of any time.
  UtcMicros any_time(const Sensor& sensor, bool recent) {
    const auto& all = model_.writes[sensor];
    const auto found = all.lower_bound(now_ - below(recent ? 3 * kStep : now_ - kBirth));
    return found != all.end() && found->first < now_ ? found->first : now_ / kHour * kHour - kHour;
  }

  // ---- devices ----

  void boot(Device& device) {
    device.epoch.value = random_.next();
    std::vector<Op> ops{Open{device.key->public_key(), "device"}};
    for (std::size_t i = 0; i < kStreams.size(); ++i) {
      ops.push_back(
          Define{i + 1,
                 1,
                 {kStreams[i],
                  {{"_db", FieldType::tag}, {"room", FieldType::tag}, {"v", FieldType::int64}}}});
    }
    changes_.push_back({.segments = device.sign(kControlTrack, moment(), std::move(ops))});
  }

  void write(const Sensor& sensor, UtcMicros first, UtcMicros pause, std::int64_t count) {
    if (model_.revoked_from.contains(sensor.device)) return;
    Samples samples{sensor.stream + 1, {}, first, Rows(3)};
    const UtcMicros at = moment();
    for (UtcMicros time = first; time < first + count * pause; time += pause) {
      const std::int64_t value = below(1'000'000'000);
      samples.rows.begin_row(time);
      samples.rows.add_text("home");
      samples.rows.add_text(kRooms[sensor.room]);
      samples.rows.add_integer(value);
      model_.writes[sensor][time].push_back({at, value});
    }
    changes_.push_back({.segments = devices_[sensor.device].sign(kSamplesTrack, at, {samples})});
  }

  void write_step() {
    const UtcMicros start = now_ / kDay * kDay - kStep;
    const std::array<UtcMicros, 2> pauses{12 * kHour, 20 * kSecond};
    for (std::size_t device = 0; device < 2; ++device) {
      if (one_in(25) && !model_.revoked_from.contains(device)) boot(devices_[device]);
      for (std::size_t room = 0; room < 2; ++room) write({device, 0, room}, start, pauses[0], 40);
      write({device, 1, random_.below(2)}, start + below(400) * kHour, pauses[1], 300 + below(300));
    }
    // Points come again with other values, come late, and come from a wrong clock.
    for (const UtcMicros shift : {UtcMicros{0}, 7 * kSecond}) {
      const Sensor sensor = any_sensor();
      write(sensor, any_time(sensor, !one_in(4)) + shift, pauses[sensor.stream], 1 + below(30));
    }
    if (one_in(20)) write(any_sensor(), one_in(2) ? kHour : 34'000 * kDay, kSecond, 3);
  }

  // ---- gateways ----

  Result<void> use_store(Gateway& gateway, const Options::Task& task) {
    if (gateway.tasks_left == 0) return {gateway.failure, "on purpose"};
    gateway.tasks_left -= 1;
    return task(*gateway.store);
  }
  void stop(Gateway& gateway) {
    gateway.compactor.reset();
    gateway.store.reset();
  }
  void start(Gateway& gateway) {
    stop(gateway);
    gateway.tasks_left = -1;
    std::optional<storage::Salvage> salvage;
    gateway.store = *storage::LogStore::open(
        {.path = gateway.path, .fresh_epoch = Epoch{random_.next()}, .history = true}, gateway.id,
        *verifier_, &salvage);
    // Revocations return with the log of the authority.
    for (const Changes& each : changes_) {
      if (salvage && !each.revocations.empty()) must(gateway.store->commit(each));
    }
    gateway.compactor = *test::open_compactor(
        *gateway.store,
        {.bytes_max = bound_,
         .use_store = std::bind_front(&Lifetime::use_store, this, std::ref(gateway))});
    gateway.compactor->set_retention(
        {[this](const std::string& stream, auto, auto) { return keep_[stream == kStreams[1]]; },
         Duration(kStep)});
    gateway.copier.emplace(random_.next());
  }
  void add_gateway() {
    Gateway& added = gateways_.emplace_back();
    added.id = {{static_cast<std::uint8_t>(gateways_.size())}};
    write_corrections(added);
    start(added);
    deliver(added, false);
  }
  // Without `readings`, their devices no longer have them, and only the logs of peers do.
  void deliver(Gateway& gateway, bool readings = true) {
    Changes all;
    for (; gateway.delivered < changes_.size(); ++gateway.delivered) {
      const Changes& each = changes_[gateway.delivered];
      const auto holds = [&](const Gateway& peer) {
        const LogState* const state = peer.store->state(each.segments[0].info.log);
        return state != nullptr && state->held().contains(each.segments[0].info.first);
      };
      if (readings || each.segments.empty() || each.segments[0].info.readings == 0 ||
          std::ranges::any_of(gateways_, holds))
        all.append(each);
    }
    if (one_in(4)) std::ranges::reverse(all.segments);  // a backlog comes newest first
    must(gateway.store->commit(all));
  }

  // Sometimes fails after the first transaction, then after the second, and so on.
  void compact(Gateway& gateway, bool may_fail = false) {
    for (std::int64_t tasks = may_fail ? 2 : -1; !HasFailure(); ++tasks) {
      gateway.tasks_left = tasks;
      gateway.failure = one_in(3) ? Errc::storage_full : Errc::closed;
      const Result<void> done = gateway.compactor->compact_all(now_ + clock_error_);
      if (std::exchange(gateway.tasks_left, -1) != 0 || done.ok()) return must(done);
      counts_["kills and full disks"] += 1;
      if (gateway.failure == Errc::closed) start(gateway);
      check(gateway, 1);
    }
  }

  // Lets the gateways copy history until they have nothing to copy. Some messages are lost.
  void exchange() {
    for (int quiet = 0, round = 0; gateways_.size() > 1 && quiet < 25 && !HasFailure(); ++quiet) {
      ASSERT_LT(++round, 5000) << "the copying does not end";
      steady_ += std::chrono::seconds(5);
      for (Gateway& gateway : gateways_) {
        std::vector<Copier::Gateway> peers;
        for (const Gateway& other : gateways_) {
          if (&other != &gateway) peers.push_back({other.id});
        }
        gateway.copier->set_peers(peers);
        must(gateway.compactor->with_job(now_, [&](Job& job) -> Result<void> {
          DUNLIN_ASSIGN(const auto sent,
                        gateway.copier->step(job, steady_, std::exchange(gateway.inbox, {})));
          for (const PeerMessage& message : sent) {
            if (!one_in(40))
              gateways_[message.peer.bytes[0] - 1U].inbox.push_back(
                  {gateway.id, message.body, true});
          }
          return {};
        }));
        if (gateway.copier->is_copying()) quiet = 0;
      }
    }
  }

  void flip_bit(Gateway& gateway) {
    stop(gateway);
    const std::int64_t place =
        below(static_cast<std::int64_t>(std::filesystem::file_size(gateway.path)));
    std::fstream file(gateway.path, std::ios::in | std::ios::out | std::ios::binary);
    const int byte = file.seekg(place).get();
    file.seekp(place).put(static_cast<char>(byte ^ 1 << below(8))).flush();
    // A single bit can be corrected, but a sector cannot.
    if (one_in(2)) file.seekp(place / 512 * 512) << std::string(512, '\0') << std::flush;
    counts_["flipped bits"] += 1;
    start(gateway);
    damaged_ = true;
    check(gateway, 2);
    Scrubber scrubber(gateway.path, std::bind_front(&Lifetime::use_store, this, std::ref(gateway)));
    must(scrubber.scrub_all(*gateway.compactor, now_));
    if (scrubber.needs_salvage()) start(gateway);
    damaged_ = false;
    exchange();
  }

  // A lone gateway gets the readings since its backup from the devices, and others from their
  // peers.
  void back_up_or_restore(Gateway& gateway, bool restores) {
    const std::string backup = gateway.folder.file("backup");
    if (restores && gateway.backed_up == 0) return;
    stop(gateway);
    std::filesystem::copy_file(restores ? backup : gateway.path, restores ? gateway.path : backup,
                               std::filesystem::copy_options::overwrite_existing);
    restores ? gateway.delivered = gateway.backed_up : gateway.backed_up = gateway.delivered;
    start(gateway);
    if (!restores) return;
    counts_["restores"] += 1;
    deliver(gateway, !is_fleet());
    exchange();
  }

  // ---- the operator ----

  void write_corrections(Gateway& gateway) {
    storage::Connection db = *storage::Connection::open(gateway.folder.file("tables.db"),
                                                        SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE);
    must(db.execute(
        "PRAGMA synchronous = OFF; BEGIN; CREATE TABLE IF NOT EXISTS fleet_corrections(id"
        " UNIQUE, time, action, streams, details, reason, requested_by)"));
    for (const auto& [time, action, streams, details] : rows_) {
      must(db.run("REPLACE INTO fleet_corrections VALUES (?1 || '', ?1, ?2, ?3, ?4, '', '')", time,
                  action, streams, details));
    }
    must(db.execute("COMMIT"));
  }

  void correct() {
    const Sensor sensor = any_sensor();
    const UtcMicros unit = one_in(2) ? kHour : kSecond;
    const UtcMicros first = any_time(sensor, one_in(2)) / unit * unit;
    const Model::Correction made{moment(),
                                 sensor.stream,
                                 sensor.room,
                                 {first, first + (1 + below(2000)) * unit - 1},
                                 one_in(2) ? 900'000'000 : -1,
                                 one_in(2) ? std::optional(1 + below(9)) : std::nullopt};
    const std::string& stream = kStreams[sensor.stream];
    const std::string sql =
        (made.offset ? "UPDATE " + stream + " SET v = v + " + std::to_string(*made.offset)
                     : "DELETE FROM " + stream) +
        where(made.room, made.times) +
        (made.above < 0 ? "" : " AND v > " + std::to_string(made.above));
    series::Correction checked;
    for (Gateway& gateway : gateways_) {
      query::Reader reader = *query::Reader::open(gateway.path);
      corrections::CorrectionRequest request = **corrections::correction_in_sql(reader, sql, {});
      request.correction.time = made.at;
      const Result<corrections::Preview> preview = corrections::preview_correction(reader, request);
      if (!preview.ok()) {
        EXPECT_TRUE(was_bounded_ || first <= raw_until_[sensor.stream])
            << preview.error().message();
        return void(counts_["refusals"] += 1);
      }
      checked = preview->correction;
    }
    counts_["corrections"] += 1;
    model_.corrections[std::to_string(made.at)] = made;
    rows_.emplace_back(made.at, checked.action_name(), "[\"" + stream + "\"]", checked.details());
    for (Gateway& gateway : gateways_) write_corrections(gateway);
  }

  void undo() {
    const std::int64_t count = std::ssize(model_.corrections);
    if (count == 0) return;
    auto& [id, made] =
        *std::prev(model_.corrections.end(), 1 + below(std::min<std::int64_t>(count, 6)));
    for (Gateway& gateway : gateways_) {
      query::Reader reader = *query::Reader::open(gateway.path);
      if (made.undone || !corrections::check_undo(reader, id).ok()) return;
    }
    counts_["undos"] += 1;
    made.undone = true;
    rows_.emplace_back(moment(), "undo", "[]", id);
    for (Gateway& gateway : gateways_) write_corrections(gateway);
  }

  // The second device was stolen some months ago.
  void revoke() {
    const UtcMicros from = model_.revoked_from[1] = now_ - 5 * kStep + kDay;
    std::map<LogId, Revoke::End> ends;
    for (const Changes& each : changes_) {
      const SegmentInfo& info = each.segments.at(0).info;
      if (info.log.node == devices_[1].key->node() && series::micros_of(info.hlc_last) < from)
        ends[info.log] = {info.log.epoch, info.log.track, info.last, info.after};
    }
    Revoke revocation{devices_[1].key->node(), {}};
    for (const auto& [log, end] : ends) revocation.ends.push_back(end);
    changes_.push_back({.revocations = {{Hlc::of(1, 0), revocation}}});
  }

  void set_bound(std::uint64_t bytes) {
    bound_ = bytes;
    was_bounded_ = true;
    for (Gateway& gateway : gateways_) start(gateway);
  }

  void let_time_pass() {
    now_ += kStep;
    for (Gateway& gateway : gateways_) must(gateway.store->pass(Duration(kStep), {}));
    for (std::size_t i = 0; i < keep_.size(); ++i) {
      for (const auto& [age, until] : {std::pair(keep_[i].raw, &raw_until_[i]),
                                       std::pair(keep_[i].hourly, &hourly_until_[i])}) {
        if (age > Duration()) *until = std::max(*until, now_ - age.count() + kHour);
      }
    }
  }

  // ---- answers ----

  static std::string where(std::size_t room, TimeSpan times) {
    return " WHERE room = '" + kRooms[room] + "' AND time >= " + std::to_string(times.first) +
           " AND time <= " + std::to_string(times.last);
  }

  // Returns whether a warning may stand for a difference at some times.
  bool is_justified(Gap::Reason reason, bool rolled_up, const Sensor& sensor, TimeSpan times,
                    bool has_fewer) {
    UtcMicros oldest = kAllTimes.last;
    bool came_late = false;
    const auto& writes = model_.writes[sensor];
    for (auto at = writes.lower_bound(times.first); at != writes.upper_bound(times.last); ++at) {
      oldest = std::min(oldest, std::max(at->first, at->second.front().at));
      came_late =
          came_late || at->second.size() > 1 || at->second.back().at > at->first + kStep + kDay;
    }
    switch (reason) {
      case Gap::Reason::age:
        return has_fewer && oldest <= (rolled_up ? raw_until_ : hourly_until_)[sensor.stream];
      case Gap::Reason::size:
        return has_fewer && was_bounded_ && !times.overlaps({now_ - 2 * kStep, now_});
      case Gap::Reason::late:
        return came_late;
      case Gap::Reason::rolled_back:
        return model_.revoked_from.contains(sensor.device);
      case Gap::Reason::damaged:
        return counts_["flipped bits"] > 0;
      case Gap::Reason::missing:
        break;
    }
    return is_fleet();
  }

  // Compares the count, sum and maximum of each hour, or of each microsecond.
  void compare(query::Reader& reader, const Sensor& sensor, TimeSpan times, UtcMicros bucket) {
    std::map<UtcMicros, std::array<std::array<std::int64_t, 3>, 2>> both;
    for (const auto& [time, value] : model_.values(sensor, times)) {
      auto& totals = both[time / bucket * bucket][0];
      totals = {totals[0] + 1, totals[1] + value, std::max(totals[2], value)};
    }
    const std::string& stream = kStreams[sensor.stream];
    const std::string rest = where(sensor.room, times) + " AND node = '" +
                             devices_[sensor.device].key->node().to_string() + "'";
    reader.read_set() = {};
    for (std::size_t i = 0; const std::string total : {"count", "sum", "max"}) {
      const auto table = reader.query(
          bucket == 1 ? "SELECT time, " + total + "(v) FROM " + stream + rest + " GROUP BY 1"
                      : "SELECT time, CAST(round(v) AS INTEGER) FROM " + stream + "('1h', '" +
                            total + "')" + rest,
          {}, {.rows_max = 1'000'000, .time_max = std::chrono::minutes(5)});
      if (!table.ok()) return damaged_ ? void() : must(table);
      for (const auto& row : table->rows)
        both[std::get<std::int64_t>(row[0])][1][i] = std::get<std::int64_t>(row[1]);
      ++i;
    }
    for (const auto& [time, totals] : both) {
      std::string verdict = totals[0] == totals[1] ? "right" : "";
      const TimeSpan span{time, time + bucket - 1};
      for (const auto& [kind, lack] : reader.read_set().gaps) {
        if (verdict.empty() && lack.times.overlaps(span) && (bucket == 1 || !kind.second) &&
            is_justified(kind.first, kind.second, sensor, span, totals[1][0] < totals[0][0]))
          verdict = kind.first <= Gap::Reason::late ? "expired" : "lost";
      }
      counts_[(bucket == 1 ? "readings " : "hours ") + verdict] += 1;
      ASSERT_NE(verdict, "") << stream << rest << "\nbucket " << bucket << " at " << time << " ("
                             << utc_text(time)
                             << "), wanted and got: " << testing::PrintToString(totals) << "\n"
                             << testing::PrintToString(
                                    test::texts_of(reader.read_set().warnings()));
    }
    // 'latest' ignores values that are dated in the future.
    const auto newest = model_.values(sensor, {now_ - 2 * kStep, now_ + kInexactClockMax.count()});
    if (bucket != 1 || newest.empty()) return;
    const auto latest =
        reader.query("SELECT v FROM " + stream + "('latest')" + rest.substr(0, rest.find(" AND")) +
                     rest.substr(rest.rfind(" AND")));
    if (!latest.ok()) return damaged_ ? void() : must(latest);
    EXPECT_TRUE(latest->rows == std::vector<SqlValues>{{newest.rbegin()->second}} ||
                !latest->warnings.empty())
        << rest;
  }

  // Without a number of questions, asks for everything.
  void check(Gateway& gateway, std::optional<std::size_t> questions = {}) {
    SCOPED_TRACE("gateway " + std::to_string(gateway.id.bytes[0]));
    Result<query::Reader> reader = query::Reader::open(gateway.path);
    if (!reader.ok()) return damaged_ ? void() : must(reader);
    for (std::size_t i = 0; i < questions.value_or(8) && !HasFailure(); ++i) {
      const Sensor sensor = questions ? any_sensor() : Sensor{i / 4, i / 2 % 2, i % 2};
      const UtcMicros first = questions ? any_time(sensor, one_in(2)) / kDay * kDay : 0;
      for (const UtcMicros bucket : {UtcMicros{1}, kHour})
        compare(*reader, sensor, {first, first + (questions ? 50 : 40'000) * kDay - 1}, bucket);
    }
  }

  // The keys are random, and so the number of transactions varies. That must not change the life.
  void reseed() { random_ = Random(seed() << 32 | ++draws_); }

  void live(int step) {
    reseed();
    if (step > 15 && one_in(12)) {
      const UtcMicros raw = one_in(5) ? 0 : (50 + below(300)) * kDay;
      keep_[random_.below(2)] = {Duration(raw), Duration(raw > 0 && one_in(4) ? 2000 * kDay : 0),
                                 one_in(3)};
    }
    // Ten years of readings overflow the bound only if retention keeps them.
    if (step == 110) keep_ = {};
    if (step == 125) set_bound(*gateways_[0].store->used_bytes() * 9 / 10);
    if (step == 150) set_bound(0);
    clock_error_ = step % 45 != 30 ? 0 : step % 2 == 0 ? 14'000 * kDay : kDay - now_;
    let_time_pass();
    write_step();
    if (step == 160) revoke();
    for (Gateway& gateway : gateways_) deliver(gateway);
    if (one_in(2)) correct();
    if (one_in(6)) undo();
    check(any_gateway(), 1);
    for (Gateway& gateway : gateways_) {
      compact(gateway, one_in(10));
      EXPECT_TRUE(bound_ == 0 || *gateway.store->used_bytes() <= bound_);
    }
    if (is_fleet() && step == 90) {
      add_gateway();
      exchange();
    }
    reseed();
    if (one_in(15)) flip_bit(any_gateway());
    if (step % 20 == 5 || step % 20 == 9) back_up_or_restore(gateways_[0], step % 20 == 9);
    step % 45 == 0 ? check(gateways_.back()) : check(any_gateway(), 2);
  }

  Random random_{seed()};
  Model model_;
  std::unique_ptr<Verifier> verifier_ = security::make_mbedtls_verifier();
  std::array<Device, 2> devices_;
  std::vector<Changes> changes_;  // all that was ever replicated
  std::vector<std::tuple<UtcMicros, std::string, std::string, std::string>>
      rows_;  // of corrections
  std::deque<Gateway> gateways_;
  UtcMicros now_ = kBirth, clock_error_ = 0;
  Instant steady_{};
  std::array<Keep, 2> keep_;
  // Some rule has allowed to take what is older than these times.
  std::array<UtcMicros, 2> raw_until_{}, hourly_until_{};
  std::uint64_t bound_ = 0, draws_ = 0;
  bool was_bounded_ = false, damaged_ = false;  // while damage is not repaired, queries may fail
  std::map<std::string, std::int64_t> counts_;
};

TEST_P(Lifetime, EachAnswerIsRightOrNamesWhatItLacks) {
  static const UtcMicros* virtual_now;
  virtual_now = &now_;
  replace_utc_clock([] { return *virtual_now; });
  const std::shared_ptr<void> restore(nullptr, [](void*) { replace_utc_clock(nullptr); });
  for (Device& device : devices_) boot(device);
  for (int i = 0; i < (is_fleet() ? 2 : 1); ++i) add_gateway();
  for (int step = 1; step <= kSteps && !HasFailure(); ++step) {
    SCOPED_TRACE("seed " + std::to_string(seed()) + ", step " + std::to_string(step));
    live(step);
    if (step % 18 == 0) std::cout << utc_text(now_) << testing::PrintToString(counts_) << std::endl;
  }
  if (HasFailure()) return;

  // In the end, retention must also take all that it should.
  const std::string past = std::to_string(now_);
  keep_.fill({.raw = Duration(kStep), .strict = true});
  for (int step = 0; step < 3; ++step) {
    let_time_pass();
    for (Gateway& gateway : gateways_) compact(gateway);
  }
  for (Gateway& gateway : gateways_) {
    check(gateway);
    EXPECT_THAT(query::Reader::open(gateway.path)
                    ->query("SELECT 1 FROM samples WHERE time < " + past)
                    ->rows,
                testing::IsEmpty());
  }
  EXPECT_GT(counts_["hours right"], counts_["hours expired"]);
  EXPECT_GT(counts_["hours right"], (is_fleet() ? 20 : 5) * counts_["hours lost"]);
  for (const char* each :
       {"kills and full disks", "flipped bits", "restores", "undos", "readings expired"})
    EXPECT_GT(counts_[each], 0) << each;
}

INSTANTIATE_TEST_SUITE_P(TenYears, Lifetime, testing::Bool(),
                         [](const auto& each) { return each.param ? "Fleet" : "Alone"; });

}  // namespace
}  // namespace dunlin::gateway::history::lifetime
