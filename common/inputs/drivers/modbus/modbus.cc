// type = "modbus": reads registers of slaves over Modbus TCP, or Modbus RTU on a serial line or
// through a transparent converter.
//
// Adjacent registers share a request, and all registers form one reading. With [input.slaves], each
// slave has the same registers and gives a reading with the tag `slave`. A register that the slave
// refuses or ignores is reported and stored as a missing value; the others are still read. A slave
// that answers nothing is asked less often. docs/reference/configuration.md describes the keys.
#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "common/base/net/host_port.h"
#include "common/base/time/backoff.h"
#include "common/core/log/limits.h"
#include "common/formats/number.h"
#include "common/inputs/cleaning/steps.h"
#include "common/inputs/drivers/modbus/modbus_link.h"
#include "common/inputs/hand_over.h"
#include "common/inputs/input.h"
#include "common/inputs/schedule.h"

namespace dunlin::inputs {

namespace {

using Clock = std::chrono::steady_clock;

// So a repaired slave is read again within 30 s, or two intervals.
constexpr Duration kPauseMax = std::chrono::seconds(15);
// After this many time-outs in a row, a slave gets no further requests for this reading.
constexpr int kSilencesMax = 3;

constexpr std::uint16_t kPort = 502;  // default port of Modbus TCP

void read_modbus_url(config::Table& table, ModbusLink::Options& link) {
  const std::string url = table.text("url");
  link.rtu = url.starts_with("rtuovertcp://");
  HostPort at =
      HostPort::parse_url(url, link.rtu ? "rtuovertcp://" : "tcp://").value_or(HostPort());
  if (at.host.empty() || at.port == 0)
    table.reject("url",
                 R"(should be such as "tcp://192.168.1.20:502" or "rtuovertcp://HOST:PORT")");
  at.port = at.port.value_or(kPort);
  link.server = at;
}

std::string exception_text(int code) {
  static const std::map<int, std::string> kNames = {
      {1, "illegal function"},
      {2, "illegal data address"},
      {3, "illegal data value"},
      {4, "device failure"},
      {5, "acknowledge"},
      {6, "device busy"},
      {10, "gateway path unavailable"},
      {11, "gateway target device failed to respond"}};
  const auto name = kNames.find(code);
  return "Modbus exception " + std::to_string(code) +
         (name == kNames.end() ? "" : " (" + name->second + ")");
}

// Returns a text such as "holding 100-101".
std::string registers_text(const ModbusRequest& request) {
  constexpr const char* kTables[] = {"coil", "discrete", "input", "holding"};
  return kTables[static_cast<int>(request.table)] + (" " + std::to_string(request.address)) +
         (request.count > 1 ? "-" + std::to_string(request.address + request.count - 1) : "");
}

// Returns a text such as "0x05dc 0x0000 (1500 0)"; bits have only the numbers.
std::string words_text(const ModbusRequest& request, const std::vector<std::uint16_t>& words) {
  std::string hex, numbers;
  for (const std::uint16_t word : words) {
    hex += "0x" + to_hex(Bytes{std::uint8_t(word >> 8), std::uint8_t(word)}) + " ";
    numbers += (numbers.empty() ? "" : " ") + std::to_string(word);
  }
  return is_bits(request.table) ? numbers : hex + "(" + numbers + ")";
}

// Many manuals put the table into the first digit of an address, and count from 1.
void hint_at_manual(int address, InputSink& sink) {
  if (address <= 30'000 || address >= 50'000 || address == 40'000) return;
  sink.hint("A manual's register " + std::to_string(address) + " is often the address " +
            std::to_string(address % 10'000 - 1) + " in the table " +
            (address < 40'000 ? "input." : "holding."));
}

class ModbusInput final : public Input {
 public:
  struct Options {
    std::string stream;
    ModbusLink::Options link;
    std::chrono::microseconds interval;
    // The values of the tag `slave`. If there are any, `registers` has all registers of the first
    // slave, then those of the second, and so on.
    std::vector<std::string> slave_names;
    std::vector<ModbusRegister> registers;
  };
  explicit ModbusInput(Options options)
      : options_(std::move(options)),
        fields_(options_.registers.size() / std::max<std::size_t>(options_.slave_names.size(), 1)),
        troubles_(options_.registers.size()) {
    schema_.name = options_.stream;
    for (std::size_t i = 0; i < fields_; ++i) schema_.fields.push_back(options_.registers[i].field);
    if (!options_.slave_names.empty()) schema_.fields.push_back({"slave", FieldType::tag});
  }

  const StreamSchema& schema() const { return schema_; }

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    slaves_.clear();
    link_ = ModbusLink::shared(options_.link);
    const Waiter waiter(stop);
    Result<void> done = run_every(options_.interval, stop, [&] { return sample(sink, waiter); });
    if (done.ok()) link_.reset();  // the next run after an error keeps the connection
    return done;
  }

 private:
  struct Slave {
    Clock::time_point ask_at;
    Duration pause{0};      // current back-off delay; 0 while the slave answers
    bool answered = false;  // in this sample, perhaps with a refusal
    int silences = 0;       // in a row, in this sample
  };
  // Why a register needs a request of its own.
  struct Trouble {
    bool refused = false;
    std::uint64_t silences = 0;  // since its last answer
  };
  struct Round {
    InputSink& sink;
    const Waiter& waiter;
    Rows values;                          // one row, with all registers
    std::set<std::size_t> readings = {};  // those that have values
  };
  enum class Reply { values, refusal, none };

  // Puts the ignored registers of a slave last, so that they cannot hide the others.
  void plan() {
    std::vector<bool> alone;
    for (const Trouble& each : troubles_) alone.push_back(each.refused || each.silences > 0);
    requests_ = plan_requests(options_.registers, alone);
    std::ranges::stable_sort(requests_, {}, [&](const ModbusRequest& request) {
      return std::pair(request.slave, troubles_[request.registers.front()].silences);
    });
  }

  Result<void> sample(InputSink& sink, const Waiter& waiter) {
    if (std::exchange(replan_, false)) plan();
    const Stamp stamp = sink.now();
    Round round{sink, waiter, Rows(options_.registers.size())};
    round.values.resize(1);
    const Clock::time_point began = Clock::now();
    for (const ModbusRequest& request : requests_) {
      if (slaves_[request.slave].ask_at <= began) DUNLIN_TRY(read(request, round));
    }
    bool any_answers = false;
    for (auto& [address, slave] : slaves_) {
      if (slave.ask_at > began) continue;
      any_answers = any_answers || slave.answered;
      const Duration pause =
          slave.answered ? Duration() : Backoff{options_.interval, kPauseMax}.after(slave.pause);
      slave = {Clock::now() + pause, pause};
    }
    if (!any_answers) return no_slave_answers(sink);
    Rows readings(schema_.fields.size());
    for (const std::size_t reading : round.readings) {
      readings.begin_row(stamp.time_us);
      for (std::size_t i = 0; i < fields_; ++i)
        readings.add_cell(round.values, round.values.cell(0, reading * fields_ + i));
      if (!options_.slave_names.empty()) readings.add_text(options_.slave_names[reading]);
    }
    if (readings.empty()) return {};
    if (sink.shows_messages() && (requests_.size() > 1 || replan_))
      sink.received("", "");  // a reading belongs to no one request
    return hand_over(sink, schema_, std::move(readings), stamp.provisional, schema_.name);
  }

  Error no_slave_answers(InputSink& sink) const {
    const ModbusLink::Options& link = options_.link;
    if (!link.server) {
      sink.hint("Check `slave`, `baud` and `mode`, and whether the wires A and B are swapped.");
    } else if (link.rtu) {
      sink.hint("Check `slave`, and the converter's baud rate. Modbus TCP needs tcp://.");
    } else {
      sink.hint("Check `slave`. A transparent RS-485 converter needs url = \"rtuovertcp://" +
                link.place() + "\".");
    }
    return {Errc::not_connected, link.place() + ": no slave answers"};
  }

  // If a request for several registers fails, asks for each one, to find the wrong ones. If the
  // slave refuses only the whole request, that was too long, and its registers stay apart.
  Result<void> read(const ModbusRequest& request, Round& round) {
    DUNLIN_ASSIGN(const Reply whole, ask(request, round));
    if (whole == Reply::values || request.registers.size() == 1) return {};
    bool too_long = whole == Reply::refusal;
    for (const std::size_t i : request.registers) {
      const ModbusRegister& reg = options_.registers[i];
      DUNLIN_ASSIGN(const Reply one,
                    ask({reg.slave, reg.table, reg.address, int(reg.words()), {i}}, round));
      too_long = too_long && one == Reply::values;
    }
    if (!too_long) return {};
    for (const std::size_t i : request.registers) troubles_[i].refused = true;
    replan_ = true;
    return {};
  }

  // Sends one request, and stores its values in `round`. Reports the failure of a single register.
  Result<Reply> ask(const ModbusRequest& request, Round& round) {
    Slave& slave = slaves_[request.slave];
    if (slave.silences >= kSilencesMax) return Reply::none;
    DUNLIN_ASSIGN(const ModbusLink::Outcome answer,
                  link_->ask(options_.link, request, round.waiter));
    const std::string source =
        "slave " + std::to_string(request.slave) + ", " + registers_text(request);
    const std::string where = options_.link.place() + " " + source;
    const bool has_values = answer.ok() && !answer->words.empty();
    // Exception codes from 5 up mean a busy or unreachable slave, not a wrong register.
    const bool answered = answer.ok() && answer->exception < 5;
    slave.answered = slave.answered || answered;
    slave.silences = answered ? 0 : slave.silences + 1;
    if (request.registers.size() == 1) {
      Trouble& trouble = troubles_[request.registers.front()];
      replan_ = replan_ || !has_values || trouble.silences > 0;
      trouble = {trouble.refused || (answered && !has_values), answered ? 0 : trouble.silences + 1};
    }
    if (!has_values) {
      const Error error = answer.ok() ? Error{answered ? Errc::invalid_argument : Errc::io,
                                              exception_text(answer->exception)}
                                      : answer.error();
      round.sink.received(source, error.context);
      const std::string& field = options_.registers[request.registers.front()].field.name;
      if (request.registers.size() == 1) round.sink.report(where + ", field " + field, error);
      if (answered && request.registers.size() == 1) hint_at_manual(request.address, round.sink);
      return answered ? Reply::refusal : Reply::none;
    }
    round.sink.received(source, words_text(request, answer->words));
    for (const std::size_t i : request.registers) {
      const ModbusRegister& reg = options_.registers[i];
      const auto words =
          std::span(answer->words)
              .subspan(static_cast<std::size_t>(reg.address - request.address), reg.words());
      const Result<void> set = set_value(reg, words, round.values, i);
      if (!set.ok()) round.sink.report(where, set.error());
      round.readings.insert(i / fields_);
    }
    return Reply::values;
  }

  const Options options_;
  const std::size_t fields_;       // registers of each reading
  std::vector<Trouble> troubles_;  // of each register
  std::vector<ModbusRequest> requests_;
  bool replan_ = true;
  StreamSchema schema_;
  std::shared_ptr<ModbusLink> link_;
  std::map<int, Slave> slaves_;
};

// Reads [input.slaves], and repeats the registers for each of these slaves.
void read_slaves(config::Table& table, ModbusInput::Options& options) {
  config::Table slaves = table.table("slaves");
  std::vector<ModbusRegister> registers;
  std::set<std::int64_t> addresses;
  for (const auto& [key, name] : slaves.text_pairs()) {
    const std::int64_t address = parse_integer(key).value_or(0);
    if ((address < 1 || address > 247) || !addresses.insert(address).second) {
      slaves.reject(key, "should be the address of another slave, from 1 to 247");
      continue;
    }
    if (name.empty() || std::ranges::count(options.slave_names, name) > 0)
      slaves.add_error(key, "needs a name that no other slave has");
    options.slave_names.push_back(name);
    for (const ModbusRegister& reg : options.registers)
      registers.emplace_back(reg).slave = static_cast<int>(address);
  }
  if (!registers.empty()) options.registers = std::move(registers);
}

}  // namespace

Result<std::unique_ptr<Input>> make_modbus_input(config::Table& table) {
  using namespace std::chrono_literals;
  ModbusInput::Options options;
  ModbusLink::Options& link = options.link;
  if (table.has("url")) {
    read_modbus_url(table, link);
    if (table.has("port"))
      table.add_error("port", "use either `url` or `port`, not both",
                      config::Mistake::Kind::excluded);
  } else {
    link.serial = SerialPort::from(table);
  }
  options.stream = stream_key(table, "modbus");
  options.interval = interval_key(table, 10s);
  link.timeout = table.duration("timeout", 500ms);
  if (link.timeout < 10ms || link.timeout > 10s)
    table.reject("timeout", "should be within 10ms to 10s");
  link.delay = table.duration("delay", 0s);
  if (link.delay > 10s) table.reject("delay", "should be at most 10s");
  const int slave = ModbusRegister::slave_key(table, 1, !link.rtu);
  std::vector<config::Table> registers = table.tables("register");
  std::set<std::string> fields;
  const bool tagged = table.has("slaves");
  const auto refuse_slave = [&](config::Table& where) {
    if (tagged && where.has("slave"))
      where.add_error("slave", "has no effect, because [input.slaves] names the slaves");
  };
  refuse_slave(table);
  for (config::Table& each : registers) {
    ModbusRegister reg = ModbusRegister::from(each, slave, !link.rtu);
    if (!fields.insert(reg.field.name).second)
      each.add_error("field", "another register already has this field");
    if (tagged && reg.field.name == "slave")
      each.add_error("field", "[input.slaves] already makes a tag of this name");
    refuse_slave(each);
    // Without this check, the parser would suggest `slave`.
    if (each.has("scale"))
      each.reject("scale", "should be a cleaning step of the input: clean.FIELD.scale");
    options.registers.push_back(std::move(reg));
  }
  if (options.registers.empty() || options.registers.size() > kFieldsMax) {
    table.add_error("register", "the input needs 1 to 256 tables [[input.register]]");
    return table.give_up("register", "none");
  }
  read_slaves(table, options);
  auto input = std::make_unique<ModbusInput>(std::move(options));
  check_cleaned_names(table, input->schema().fields);
  return std::unique_ptr<Input>(std::move(input));
}

}  // namespace dunlin::inputs
