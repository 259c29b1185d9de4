// Connects a board to a model gateway, remembers each reading, and checks what became of it.
#pragma once

#include <cmath>
#include <utility>

#include "tests/support/micro/board.h"
#include "tests/unit/agent/micro/model_gateway.h"

namespace dunlin::test {

class MicroRig : public Board {
 public:
  static constexpr uint32_t kPage = 4096;
  struct Outcome {
    uint64_t arrived = 0;
    uint64_t untimed = 0;      // arrived from a boot that never learnt the time
    uint64_t estimated = 0;    // arrived from a boot whose time a later one has estimated
    int64_t error_max_ms = 0;  // of those
    uint64_t lost = 0;         // were durable, and are declared lost
  };

  explicit MicroRig(NorFlash::Geometry geometry = {}, uint64_t seed = 1) : Board(geometry, seed) {
    install_firmware(0);
    on_erase = [this](uint32_t address) { excuse(address, port.erase_size); };
  }

  ModelGateway gateway;
  uint64_t link_loss_percent = 0;

  // Gives the two streams the fields of a version. Open the agent afterwards.
  void install_firmware(uint64_t version) {
    version_ = version;
    for (size_t stream = 0; stream < 2; ++stream) {
      const StreamSchema& schema = schema_of(stream);
      fields_[stream].clear();
      for (const Field& field : schema.fields) {
        fields_[stream].push_back({field.name.c_str(), static_cast<dunlin_micro_type>(field.type),
                                   field.decimals, field.unit.c_str(),
                                   static_cast<dunlin_micro_kind>(field.kind)});
      }
      streams_[stream] = {schema.name.c_str(), fields_[stream].data(), fields_[stream].size()};
    }
    config.streams = streams_;
    config.stream_count = 2;
  }

  void restart_clock() {
    boot_knew_time_.push_back(false);
    pass(1000);
    clock_ms = random.below(100);
  }

  dunlin_micro_result boot() {
    restart_clock();
    config.woke = false;
    return open();
  }

  dunlin_micro_result wake() {
    config.woke = true;
    return open();
  }

  void pass(uint64_t ms) {
    clock_ms += ms;
    gateway.utc_ms += ms;
  }

  dunlin_micro_result set_time() {
    return note_time(dunlin_micro_set_time(agent(), gateway.utc_ms));
  }

  // Appends random values. The first field numbers the attempts.
  dunlin_micro_result append(size_t stream = 0) {
    pass(random.below(4) == 0 ? 0 : random.below(3000));
    const StreamSchema& schema = schema_of(stream);
    const auto number = static_cast<int64_t>(attempts_.size());
    Rows row(schema.fields.size());
    row.begin_row(0);
    row.add_integer(number);
    std::vector<dunlin_micro_value> values{dunlin_micro_integer(number)};
    for (size_t i = 1; i < schema.fields.size(); ++i)
      values.push_back(draw(schema.fields[i].type, row));
    const auto result = dunlin_micro_append(agent(), stream, values.data(), values.size());
    if (result == DUNLIN_MICRO_OK) by_page_[last_programmed / kPage].push_back(attempts_.size());
    attempts_.push_back(
        {result, &schema, std::move(row), gateway.utc_ms, clock_ms, boot_knew_time_.size() - 1});
    return result;
  }

  void append_many(uint64_t count) {
    while (count-- > 0) ASSERT_EQ(append(), DUNLIN_MICRO_OK);
  }

  // Allows the agent to declare the loss of the readings in the pages of these bytes.
  void excuse(uint32_t address, uint32_t size) {
    for (uint32_t page = address / kPage; page * kPage < address + size; ++page) {
      for (const size_t index : std::exchange(by_page_[page], {}))
        attempts_[index].gone_at = gateway.utc_ms;
    }
  }

  // Polls once, and gives the gateway the message. Returns the result of the poll.
  uint32_t send() {
    const uint32_t wait_ms = dunlin_micro_poll(agent());
    for (const Bytes& payload : std::exchange(published, {})) {
      if (random.below(100) >= link_loss_percent) gateway.receive(payload);
    }
    return wait_ms;
  }

  void answer() {
    for (const replication::Message& message : std::exchange(gateway.answers, {})) {
      if (!flash.powered() || random.below(100) < link_loss_percent) continue;
      const auto result = receive(gateway.node(), gateway.sign(message));
      EXPECT_NE(result, DUNLIN_MICRO_BAD_MESSAGE);
      if (std::holds_alternative<replication::TimeReply>(message)) note_time(result);
    }
  }

  // Exchanges messages until the agent has settled. Returns false if the power or the polls end
  // first.
  bool talk(uint64_t polls) {
    for (; polls > 0 && flash.powered(); --polls) {
      const uint32_t wait_ms = send();
      const bool idle = gateway.answers.empty();
      answer();
      if (status().settled) return true;
      if (idle) pass(wait_ms);
    }
    return false;
  }

  void connect() { dunlin_micro_set_connected(agent(), true); }

  void deliver() {
    connect();
    EXPECT_TRUE(talk(5000) || !flash.powered()) << "pending: " << status().pending;
  }

  // Delivers the rest. Expects that each durable reading has arrived once and unchanged, or was
  // declared lost after the flash had lost it.
  Outcome audit() {
    deliver();
    EXPECT_EQ(flash.violation, "");
    Audit audit;
    for (const LogId& id : gateway.epochs) audit_epoch(id, audit);
    audit_gap(attempts_.size(), audit);
    return audit;
  }

 private:
  struct Attempt {
    dunlin_micro_result result;
    const StreamSchema* schema;
    Rows row;
    uint64_t utc_ms, clock_ms;
    size_t boot;
    uint64_t gone_at = ~uint64_t{0};
  };
  struct Audit : Outcome {
    size_t next = 0;                         // the attempt after the last one that arrived
    uint64_t declared = 0, declared_at = 0;  // since that one
  };

  const StreamSchema& schema_of(size_t stream) {
    StreamSchema& schema = schemas_[version_ * 2 + stream];
    if (!schema.name.empty()) return schema;
    schema = {stream == 0 ? "air" : "soil",
              {{"n", FieldType::int64, "v" + std::to_string(version_)}}};
    for (uint64_t i = 0; i < (version_ + 3 * stream + 3) % 7; ++i) {
      const auto type = static_cast<FieldType>((version_ + i) % 6);
      schema.fields.push_back({"f" + std::to_string(i), type, "",
                               static_cast<uint8_t>(type == FieldType::decimal ? 2 : 0),
                               static_cast<FieldKind>(i % 5)});
    }
    return schema;
  }

  dunlin_micro_value draw(FieldType type, Rows& row) {
    static constexpr char kText[] =
        "each of the ends of this text is another value of a tag: \xc3\xbc";
    const int64_t number = static_cast<int64_t>(random.next()) >> random.below(64);
    if (random.below(8) == 0) {
      row.add_missing();
      return dunlin_micro_number(std::nan(""));
    }
    switch (type) {
      case FieldType::float64:
        row.add_real(static_cast<double>(number) / 8);
        return dunlin_micro_number(static_cast<double>(number) / 8);
      case FieldType::int64:
        row.add_integer(number);
        return dunlin_micro_integer(number);
      case FieldType::decimal:
        row.add_integer(number % 100000);
        return dunlin_micro_number(static_cast<double>(number % 100000) / 100);
      case FieldType::boolean:
        row.add_boolean(number < 0);
        return dunlin_micro_bool(number < 0);
      default:
        const char* const text = kText + random.below(sizeof kText - 2);
        row.add_text(text);
        return dunlin_micro_text(text);
    }
  }

  dunlin_micro_result note_time(dunlin_micro_result result) {
    if (result == DUNLIN_MICRO_OK) boot_knew_time_.back() = true;
    return result;
  }

  void audit_epoch(const LogId& id, Audit& audit) {
    const ModelGateway::Log &log = gateway.logs[id], &control = gateway.logs[id.control()];
    std::map<uint64_t, int64_t> boot_starts;
    std::set<uint64_t> estimated;
    for (const auto& [seq, entry] : control.entries) {
      const auto* anchor = std::get_if<TimeAnchor>(&entry.ops[0]);
      if (anchor != nullptr &&
          boot_starts.emplace(anchor->boot, anchor->utc_us - anchor->monotonic_us).second &&
          anchor->uncertainty_us >= TimeAnchor::kEstimateUs)
        estimated.insert(anchor->boot);
    }
    Hlc stamp;
    for (Seq seq = 1; seq <= log.known.last().value_or(0); ++seq) {
      const auto entry = log.entries.find(seq);
      if (entry == log.entries.end()) {
        ASSERT_TRUE(log.declared_at.contains(seq)) << "entry " << seq << " is missing";
        audit.declared += 1;
        audit.declared_at = std::max(audit.declared_at, log.declared_at.at(seq));
        continue;
      }
      ASSERT_LT(std::exchange(stamp, entry->second.hlc).value, entry->second.hlc.value);
      const auto& samples = std::get<Samples>(entry->second.ops.at(0));
      const auto index = static_cast<size_t>(samples.rows.cell(0, 0).integer);
      ASSERT_GE(index, audit.next) << "a reading is doubled or out of order";
      audit_gap(index, audit);
      Attempt& attempt = attempts_.at(index);
      ASSERT_TRUE(attempt.result == DUNLIN_MICRO_OK || attempt.result == DUNLIN_MICRO_FLASH_FAILED);
      ASSERT_TRUE(std::get<Define>(control.entries.at(samples.stream).ops[0]).schema ==
                  *attempt.schema);
      attempt.row.set_time(0, samples.base);
      ASSERT_TRUE(samples.rows == attempt.row) << "reading " << index;
      const bool timed = !samples.boot || boot_starts.contains(*samples.boot);
      // The link may lose an anchor but not its reading, and then the ring may drop both.
      const auto declared_since = [&](const auto& lost) { return lost.second >= attempt.gone_at; };
      ASSERT_TRUE(
          timed || !boot_knew_time_[attempt.boot] ||
          (link_loss_percent > 0 && std::ranges::any_of(control.declared_at, declared_since)))
          << "reading " << index << " lacks its time";
      const int64_t time = samples.base + (timed && samples.boot ? boot_starts[*samples.boot] : 0);
      const int64_t error_ms = time / 1000 - static_cast<int64_t>(attempt.utc_ms);
      if (samples.boot && estimated.contains(*samples.boot)) {
        ASSERT_FALSE(boot_knew_time_[attempt.boot]) << "reading " << index << " is only estimated";
        audit.estimated += 1;
        audit.error_max_ms = std::max(audit.error_max_ms, std::abs(error_ms));
      } else if (timed) {
        ASSERT_EQ(time, static_cast<int64_t>(attempt.utc_ms * 1000)) << "reading " << index;
      }
      audit.arrived += 1;
      audit.untimed += !timed;
    }
  }

  // Checks the attempts before `end` that have not arrived.
  void audit_gap(size_t end, Audit& audit) {
    uint64_t durable = 0, doubtful = 0, needless = 0;
    for (size_t i = audit.next; i < end; ++i) {
      const Attempt& attempt = attempts_.at(i);
      durable += attempt.result == DUNLIN_MICRO_OK;
      doubtful += attempt.result == DUNLIN_MICRO_FLASH_FAILED;
      needless += attempt.result == DUNLIN_MICRO_OK && attempt.gone_at > audit.declared_at;
    }
    EXPECT_GE(audit.declared, durable) << "silent loss before reading " << end;
    EXPECT_LE(audit.declared, durable + doubtful) << "invented loss before reading " << end;
    EXPECT_EQ(needless, 0U) << "loss without overflow or damage before reading " << end;
    audit.lost += durable;
    audit.next = end + 1;
    audit.declared = audit.declared_at = 0;
  }

  uint64_t version_ = 0;
  std::map<uint64_t, StreamSchema> schemas_;
  std::vector<dunlin_micro_field> fields_[2];
  dunlin_micro_stream streams_[2] = {};
  std::vector<Attempt> attempts_;
  std::map<uint32_t, std::vector<size_t>> by_page_;
  std::vector<bool> boot_knew_time_;
};

}  // namespace dunlin::test
