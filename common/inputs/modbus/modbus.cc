// type = "modbus": reads registers of slaves over Modbus TCP, or Modbus RTU on a serial line.
//
// Adjacent registers share a request, and all registers form one reading. With [input.slaves], each
// slave has the same registers and gives a reading with the tag `slave`. A refused register is
// logged and stored as a missing value; the others are still read. When a slave does not answer or
// closes the connection, the agent pauses its requests to that slave for up to a minute. When no
// slave answers, the agent reconnects with back-off. docs/reference/configuration.md describes the
// keys.
#include <modbus/modbus.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <filesystem>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <utility>

#include "common/base/backoff.h"
#include "common/base/host_port.h"
#include "common/base/owned.h"
#include "common/core/log/limits.h"
#include "common/formats/number.h"
#include "common/inputs/input.h"
#include "common/inputs/modbus/modbus_register.h"
#include "common/inputs/schedule.h"
#include "common/inputs/serial_port.h"
#include "common/inputs/steps.h"
#include "common/inputs/streams.h"

namespace dunlin::inputs {

namespace {

using Clock = std::chrono::steady_clock;

constexpr std::chrono::microseconds kPauseMax = std::chrono::minutes(1);

constexpr std::uint16_t kPort = 502;  // default port of Modbus TCP

std::optional<HostPort> parse_url(std::string_view url) {
  std::optional<HostPort> at = HostPort::parse_url(url, "tcp://");
  if (!at || at->host.empty() || at->port == 0) return std::nullopt;
  at->port = at->port.value_or(kPort);
  return at;
}

void close_and_free(modbus_t* bus) {
  modbus_close(bus);
  modbus_free(bus);
}
using Bus = Owned<modbus_t, close_and_free>;

// A connection to Modbus slaves. Inputs on one serial port share it, and take turns with their
// requests, because an answer does not say which request it belongs to.
struct Connection {
  std::mutex turn;  // guards the members below
  FileDescriptor claim;
  Bus bus;
  SerialPort settings;  // of `bus`, on a serial port
};

std::shared_ptr<Connection> connection_of_port(const std::string& path) {
  struct Ports {
    std::mutex mutex;
    std::map<std::string, std::weak_ptr<Connection>> connections;
  };
  // The object is never destroyed, because an abandoned input may outlive main().
  static Ports* const ports = new Ports;
  std::error_code absent;
  const std::string device = std::filesystem::canonical(path, absent);
  const std::lock_guard lock(ports->mutex);
  std::weak_ptr<Connection>& known = ports->connections[absent ? path : device];
  std::shared_ptr<Connection> connection = known.lock();
  if (connection == nullptr) known = connection = std::make_shared<Connection>();
  return connection;
}

// Why a Modbus request failed.
enum class Failure {
  refused,  // the slave answered with a refusal
  away,     // the slave gave no valid answer
  broken,   // the connection is broken
};

Failure failure_of(int error) {
  // A Modbus gateway reports these errors when it cannot reach the slave.
  if (error == EMBXGPATH || error == EMBXGTAR) return Failure::away;
  if (error > MODBUS_ENOBASE && error < EMBBADCRC) return Failure::refused;
  return error == ETIMEDOUT || error >= EMBBADCRC ? Failure::away : Failure::broken;
}

Error to_error(int error, const std::string& where) {
  return {error == ETIMEDOUT ? Errc::timeout : Errc::io, where + ": " + modbus_strerror(error)};
}

class ModbusInput final : public Input {
 public:
  struct Options {
    std::string stream;
    std::optional<HostPort> tcp;  // the Modbus TCP server; if empty, the input uses `serial`
    SerialPort serial;
    std::chrono::microseconds interval, timeout;
    // The values of the tag `slave`. If there are any, `registers` has all registers of the first
    // slave, then those of the second, and so on.
    std::vector<std::string> slave_names;
    std::vector<ModbusRegister> registers;
  };
  explicit ModbusInput(Options options)
      : options_(std::move(options)),
        readings_(std::max<std::size_t>(options_.slave_names.size(), 1)),
        fields_(options_.registers.size() / readings_),
        alone_(options_.registers.size(), false),
        requests_(plan_requests(options_.registers)) {
    schema_.name = options_.stream;
    for (std::size_t i = 0; i < fields_; ++i) schema_.fields.push_back(options_.registers[i].field);
    if (!options_.slave_names.empty()) schema_.fields.push_back({"slave", FieldType::tag});
  }

  const StreamSchema& schema() const { return schema_; }

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    slaves_.clear();
    connection_ =
        options_.tcp ? std::make_shared<Connection>() : connection_of_port(options_.serial.path);
    Result<void> done = run_every(options_.interval, stop, [&] { return sample(sink, stop); });
    connection_.reset();
    return done;
  }

 private:
  // Back-off state for a Modbus slave that stops responding.
  struct Slave {
    Clock::time_point ask_at;
    std::chrono::microseconds pause{0};  // current back-off delay; 0 while the slave answers
  };

  std::string place() const {
    return options_.tcp ? options_.tcp->host + ":" + std::to_string(*options_.tcp->port)
                        : options_.serial.path;
  }

  void set_timeouts(modbus_t* bus) const {
    const auto seconds = static_cast<std::uint32_t>(options_.timeout.count() / 1'000'000);
    const auto micros = static_cast<std::uint32_t>(options_.timeout.count() % 1'000'000);
    modbus_set_response_timeout(bus, seconds, micros);
    modbus_set_byte_timeout(bus, seconds, micros);
  }

  Result<void> open() {
    const SerialPort& line = options_.serial;
    connection_->bus.reset();
    if (!options_.tcp && connection_->claim.get() < 0) {
      DUNLIN_ASSIGN(connection_->claim, line.claim());
    }
    Bus bus(options_.tcp ? modbus_new_tcp_pi(options_.tcp->host.c_str(),
                                             std::to_string(*options_.tcp->port).c_str())
                         : modbus_new_rtu(line.path.c_str(), line.baud, line.parity, line.data_bits,
                                          line.stop_bits));
    if (!bus) return to_error(errno, place());
    set_timeouts(bus.get());
    if (modbus_connect(bus.get()) != 0) return to_error(errno, place());
    connection_->bus = std::move(bus);
    connection_->settings = line;
    return {};
  }

  Result<void> sample(InputSink& sink, const std::stop_token& stop) {
    const Stamp stamp = sink.now();
    Rows rows(options_.registers.size());
    rows.resize(1);
    std::set<std::size_t> answered_readings;
    for (const ModbusRequest& request : requests_) {
      if (stop.stop_requested()) return {};
      Slave& slave = slaves_[request.slave];
      if (slave.ask_at > Clock::now()) continue;
      DUNLIN_ASSIGN(const bool answered, ask(request, slave, rows, sink));
      if (answered) answered_readings.insert(request.registers.front() / fields_);
    }
    if (std::exchange(replan_, false)) requests_ = plan_requests(options_.registers, alone_);
    Rows readings(schema_.fields.size());
    for (const std::size_t reading : answered_readings) {
      readings.begin_row(stamp.time_us);
      for (std::size_t i = 0; i < fields_; ++i)
        readings.add_cell(rows, rows.cell(0, reading * fields_ + i));
      if (!options_.slave_names.empty()) readings.add_text(options_.slave_names[reading]);
    }
    if (!readings.empty())
      return hand_over(sink, schema_, std::move(readings), stamp.provisional, schema_.name);
    const bool all_away = std::all_of(slaves_.begin(), slaves_.end(), [](const auto& slave) {
      return slave.second.pause.count() > 0;
    });
    if (all_away) return {Errc::not_connected, place() + ": no slave answers"};
    return {};
  }

  // Sends a request to a slave. Returns whether the slave answered with values, or an error if the
  // connection cannot be opened. If the connection breaks, reconnects and retries once. If the
  // slave still does not answer, pauses the requests to it.
  Result<bool> ask(const ModbusRequest& request, Slave& slave, Rows& rows, InputSink& sink) {
    DUNLIN_ASSIGN(const int error, exchange(request));
    std::string where = place() + " slave " + std::to_string(request.slave);
    if (error != 0) {
      const bool refused = failure_of(error) == Failure::refused;
      // A refusal shows that the slave is alive, so stop delaying the requests to it.
      if (refused) slave.pause = {};
      if (refused && request.registers.size() > 1) return ask_for_each(request, slave, rows, sink);
      if (refused) {
        const ModbusRegister& reg = options_.registers[request.registers.front()];
        where += " " + reg.field.name + " at " + std::to_string(reg.address);
      }
      sink.report(where, to_error(error, where));
      if (!refused) back_off(slave);
      return false;
    }
    slave.pause = {};
    for (const std::size_t i : request.registers) {
      const ModbusRegister& reg = options_.registers[i];
      const auto at = static_cast<std::size_t>(reg.address - request.address);
      const Result<void> set = set_value(reg, std::span(words_).subspan(at, reg.words()), rows, i);
      if (!set.ok()) sink.report(where, set.error());
    }
    return true;
  }

  // Retries a refused request one register at a time, to find out why the slave refused it. If the
  // slave refuses some registers, these get separate requests from now on. If it refuses none, the
  // request was too long, and every register gets a separate request.
  Result<bool> ask_for_each(const ModbusRequest& request, Slave& slave, Rows& rows,
                            InputSink& sink) {
    std::size_t answers = 0;
    for (const std::size_t i : request.registers) {
      const ModbusRegister& reg = options_.registers[i];
      const ModbusRequest one{
          reg.slave, reg.table, reg.address, static_cast<int>(reg.words()), {i}};
      DUNLIN_ASSIGN(const bool answered, ask(one, slave, rows, sink));
      if (slave.pause.count() > 0) return answers > 0;  // the slave stopped answering
      alone_[i] = !answered;
      answers += answered ? 1 : 0;
    }
    if (answers == request.registers.size()) {
      for (const std::size_t i : request.registers) alone_[i] = true;
    }
    replan_ = true;
    return answers > 0;
  }

  // Waits for this input's turn, and returns the result of read_words().
  Result<int> exchange(const ModbusRequest& request) {
    const std::lock_guard turn(connection_->turn);
    if (!connection_->bus || connection_->settings != options_.serial) DUNLIN_TRY(open());
    const int error = read_words(request);
    if (error == 0 || failure_of(error) != Failure::broken) return error;
    connection_->claim = FileDescriptor();
    DUNLIN_TRY(open());  // reconnect, because many devices close idle connections
    return read_words(request);
  }

  // Reads into words_. Returns 0, or an errno of the system or of libmodbus.
  int read_words(const ModbusRequest& request) {
    modbus_t* const bus = connection_->bus.get();
    set_timeouts(bus);
    if (modbus_set_slave(bus, request.slave) != 0) return errno;
    modbus_flush(bus);  // discard a late answer to an earlier request
    std::array<std::uint8_t, MODBUS_MAX_READ_BITS> bits{};
    const auto read_bits = [&](auto* read) {
      const int n = read(bus, request.address, request.count, bits.data());
      std::copy(bits.begin(), bits.begin() + request.count, words_.begin());
      return n;
    };
    int n = -1;
    switch (request.table) {
      case ModbusTable::coil:
        n = read_bits(modbus_read_bits);
        break;
      case ModbusTable::discrete:
        n = read_bits(modbus_read_input_bits);
        break;
      case ModbusTable::input:
        n = modbus_read_input_registers(bus, request.address, request.count, words_.data());
        break;
      case ModbusTable::holding:
        n = modbus_read_registers(bus, request.address, request.count, words_.data());
        break;
    }
    if (n < 0) return errno;
    return n == request.count ? 0 : EMBBADDATA;
  }

  void back_off(Slave& slave) const {
    const Backoff backoff{options_.interval, std::max(kPauseMax, options_.interval)};
    slave.pause = backoff.after(slave.pause);
    slave.ask_at = Clock::now() + slave.pause;
  }

  const Options options_;
  const std::size_t readings_, fields_;  // readings of one sample, and registers of each
  std::vector<bool> alone_;              // registers that need their own request
  std::vector<ModbusRequest> requests_;
  bool replan_ = false;
  StreamSchema schema_;
  std::shared_ptr<Connection> connection_;
  std::map<int, Slave> slaves_;
  std::array<std::uint16_t, MODBUS_MAX_READ_BITS> words_{};
};

// Reads [input.slaves], and repeats the registers for each of these slaves.
void read_slaves(config::Table& table, ModbusInput::Options& options) {
  config::Table slaves = table.table("slaves");
  std::vector<ModbusRegister> registers;
  std::set<std::int64_t> addresses;
  for (const auto& [key, name] : slaves.text_pairs()) {
    const std::int64_t address = parse_integer(key).value_or(0);
    if ((address < 1 || address > 247) || !addresses.insert(address).second) {
      slaves.add_error(key, "should be the address of another slave, from 1 to 247");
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
  if (table.has("url")) {
    options.tcp = parse_url(table.text("url"));
    if (!options.tcp) table.add_error("url", "should be such as \"tcp://192.168.1.20:502\"");
    if (table.has("port")) table.add_error("port", "use either `url` or `port`, not both");
  } else {
    options.serial = SerialPort::from(table);
  }
  options.stream = stream_key(table, "modbus");
  options.interval = interval_key(table, 10s);
  options.timeout = table.duration("timeout", 500ms);
  if (options.timeout < 10ms || options.timeout > 10s) {
    table.add_error("timeout", "should be within 10ms to 10s");
  }
  const int slave = ModbusRegister::slave_key(table, 1, options.tcp.has_value());
  std::vector<config::Table> registers = table.tables("register");
  std::set<std::string> fields;
  const bool tagged = table.has("slaves");
  const auto refuse_slave = [&](config::Table& where) {
    if (tagged && where.has("slave"))
      where.add_error("slave", "has no effect, because [input.slaves] names the slaves");
  };
  refuse_slave(table);
  for (config::Table& each : registers) {
    ModbusRegister reg = ModbusRegister::from(each, slave, options.tcp.has_value());
    if (!fields.insert(reg.field.name).second)
      each.add_error("field", "another register already has this field");
    if (tagged && reg.field.name == "slave")
      each.add_error("field", "[input.slaves] already makes a tag of this name");
    refuse_slave(each);
    // Without this check, the parser would suggest `slave`.
    if (each.has("scale"))
      each.add_error("scale", "should be a cleaning step of the input: clean.FIELD.scale");
    options.registers.push_back(std::move(reg));
  }
  if (options.registers.empty() || options.registers.size() > kFieldsMax) {
    table.add_error("register", "the input needs 1 to 256 tables [[input.register]]");
    return Error{Errc::config, table.where("register") + ": none"};
  }
  read_slaves(table, options);
  auto input = std::make_unique<ModbusInput>(std::move(options));
  check_cleaned_names(table, input->schema().fields);
  return std::unique_ptr<Input>(std::move(input));
}

}  // namespace dunlin::inputs
