#include "common/daemon/program.h"

#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <iostream>
#include <iterator>
#include <thread>

#include "common/base/data_files.h"
#include "common/base/os/files.h"
#include "common/base/os/private_paths.h"
#include "common/base/os/stop_event.h"
#include "common/base/problems/problem_table.h"
#include "common/base/shared_tables.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/base/text/units.h"
#include "common/base/version.h"
#include "common/daemon/ack_watch.h"
#include "common/daemon/health.h"
#include "common/daemon/print_sql.h"
#include "common/daemon/renewal.h"
#include "common/daemon/service_manager.h"
#include "common/node/node.h"
#include "common/node/transport/mqtt/proxy.h"
#include "common/query/inspect.h"
#include "common/query/output/format_table.h"
#include "common/query/sql/statement.h"
#include "common/security/board.h"
#include "common/security/private_file.h"
#include "common/storage/file_version.h"

namespace dunlin::daemon {

namespace {

constexpr auto kTick = std::chrono::seconds(10);

constexpr Duration kAcksEvery = std::chrono::minutes(1);

constexpr int kOk = 0;
constexpr int kFailure = 1;
constexpr int kUsage = 2;

// A validated configuration, and the function that runs the program with it.
struct Loaded {
  NodeConfig config;
  Program::Run run;
};

// Returns a function that reports progress to the service manager, at most once a second.
std::function<void()> progress_reporter() {
  using Clock = std::chrono::steady_clock;
  return [manager = ServiceManager::from_environment(), next = Clock::time_point()]() mutable {
    if (Clock::now() < next) return;
    (void)manager.progress();
    next = Clock::now() + std::chrono::seconds(1);
  };
}

// Returns the file `named`, or else a default one. Returns "" for a gateway without a file.
Result<std::string> find_config(Role role, const std::string& named) {
  if (!named.empty()) return named;
  const std::vector<std::string> paths = default_config_paths(role);
  for (const std::string& path : paths) {
    if (::access(path.c_str(), F_OK) != 0 && (errno != EACCES || !path.starts_with('/'))) continue;
    DUNLIN_TRY(check_found_file(path));
    return path;
  }
  if (role == Role::gateway) return std::string();
  return {Errc::not_found, "found neither ./" + paths[0] + " nor " + paths[1] +
                               "; create one of them, or name another file with --config"};
}

// Prints all errors of the configuration, and returns the first one.
Result<Loaded> load(const Program& program, const std::string& named) {
  const Result<std::string> path = find_config(program.role, named);
  Result<config::Document> document = path.ok() ? load_document(*path) : path.error();
  if (!document.ok()) {
    std::fprintf(stderr, "%s\n", document.error().context.c_str());
    return Error{Errc::config, document.error().context};
  }
  Loaded loaded;
  loaded.config = read_node_config(document->root(), program.role);
  loaded.config.file = *path;
  loaded.config.database.on_progress = progress_reporter();
  loaded.run = program.configure(document->root());
  const std::vector<std::string> errors = document->errors();
  for (const std::string& error : errors) std::fprintf(stderr, "%s\n", error.c_str());
  if (!errors.empty()) return Error{Errc::config, errors[0]};
  telemetry::set_level(loaded.config.log_level);
  telemetry::set_format(loaded.config.log_format);
  return loaded;
}

// Blocks the signals that we handle. A dedicated thread waits for them, so no handlers are needed.
sigset_t block_signals() {
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, SIGINT);
  sigaddset(&set, SIGTERM);
  sigaddset(&set, SIGHUP);
  sigaddset(&set, SIGUSR1);
  sigaddset(&set, SIGUSR2);
  pthread_sigmask(SIG_BLOCK, &set, nullptr);
  signal(SIGPIPE, SIG_IGN);
  signal(SIGCHLD, SIG_DFL);  // if SIGCHLD were ignored, children's exit codes would be lost
  return set;
}

// Installs the bundle, and gives a copy of an agent its own key.
Result<void> prepare_identity(const NodeConfig& config) {
  const std::string& data_dir = config.database.data_dir;
  const bool agent = config.database.role != Role::gateway;
  const security::BoardStart start{.configured_name = config.configured_name,
                                   .name = config.database.name,
                                   .bundle = config.bundle ? &*config.bundle : nullptr};
  DUNLIN_TRY(make_socket_folder(data_dir));
  if (config.bundle) {
    if (agent) DUNLIN_TRY(security::restore_board(data_dir, config.bundle_file));
    Result<void> installed = security::install(*config.bundle, data_dir);
    if (agent && !installed.ok() && installed.error().code == Errc::exists) {
      DUNLIN_TRY(security::recognise_copy(data_dir, start));
      installed = security::install(*config.bundle, data_dir);
    }
    DUNLIN_TRY(installed);
    telemetry::info("bundle_installed", {{"data_dir", data_dir}});
  }
  if (agent) DUNLIN_TRY(security::recognise_copy(data_dir, start));
  return {};
}

// Reports a configured name that the certificate overrides. The approval of a copy names it anew,
// so the name on its card may differ.
void check_name(const NodeConfig& config, ProblemList& problems) {
  if (config.configured_name.empty() || config.configured_name == config.database.name) return;
  const security::Board board = security::read_board(config.database.data_dir);
  if (board.waits) return;
  problems.set(
      "name",
      notice_unless(
          board.formers.empty(),
          make_problem("bad_configuration",
                       "The configured name " + foreign_text(config.configured_name) +
                           " has no effect, because the certificate says " + config.database.name +
                           ". Remove it, and use `dunlin device rename`.")));
}

// Reports the mistakes that an image has found on its card. Those in sensors come last.
void check_card(ProblemList& problems) {
  const std::string path = environment_variable("DUNLIN_MISTAKES");
  if (path.empty()) return;
  Result<std::string> text = read_small_file(path);
  if (!text.ok() || text->empty()) return;
  text->pop_back();
  const auto others = std::ranges::count(*text, '\n');
  problems.set(
      "card",
      make_problem(
          "bad_configuration",
          text->substr(text->rfind('\n') + 1) +
              (others == 0 ? "" : " (status.txt lists " + std::to_string(others) + " more)"),
          {.advice = "Correct the card, and start the device again."}));
}

// Runs the program until it finishes or a signal stops it. On SIGHUP, returns with the reloaded
// configuration in `next`; if that configuration is invalid, keeps running instead.
int run_once(const Program& program, const std::string& path, const Loaded& loaded,
             const sigset_t& signals, std::optional<Loaded>& next) {
  std::stop_source reloading, reload_refused;
  NodeConfig config = loaded.config;
  config.reloading = reloading.get_token();
  config.reload_refused = reload_refused.get_token();
  Result<void> ready = storage::check_data_format(config.database.data_dir);
  if (ready.ok()) ready = prepare_identity(config);
  if (!ready.ok()) {
    if (program.on_failed_start) program.on_failed_start(path, ready.error());
    return fail_to_start(ready.error());
  }
  std::stop_source stop;
  const ServiceManager manager = ServiceManager::from_environment();
  std::thread waiter([&] {
    for (int received = 0; !next && received != SIGINT && received != SIGTERM;) {
      if (sigwait(&signals, &received) != 0) continue;
      if (received == SIGUSR1) telemetry::set_level(telemetry::Level::debug);
      if (received == SIGUSR2) telemetry::set_level(config.log_level);
      if (received != SIGHUP) continue;
      (void)manager.reloading();
      Result<Loaded> anew = load(program, path);
      if (anew.ok()) next = *std::move(anew);
      if (next) continue;
      telemetry::error("not_reloaded", {{"config", path}, {"error", anew.error().context}});
      reload_refused.request_stop();
      (void)manager.ready();
    }
    if (next) reloading.request_stop();
    stop.request_stop();
  });
  const int code = loaded.run(config, stop.get_token());
  // If no signal stopped the program, the signal thread is still waiting. Wake it.
  if (!stop.stop_requested()) pthread_kill(waiter.native_handle(), SIGTERM);
  waiter.join();
  return code;
}

int run(const Program& program, const std::string& path) {
  const sigset_t signals = block_signals();
  Result<Loaded> first = load(program, path);
  if (!first.ok()) {
    if (program.on_failed_start) program.on_failed_start(path, first.error());
    return kUsage;
  }
  std::optional<Loaded> next = *std::move(first);
  int code = kOk;
  while (next) {
    const Loaded loaded = std::move(*std::exchange(next, std::nullopt));
    code = run_once(program, path, loaded, signals, next);
    if (code != kOk) break;
  }
  if (code != Program::kRestart) (void)ServiceManager::from_environment().stopping();
  return code;
}

// Starts this program anew in the same process, so that a service manager sees no exit. Returns
// only after a failure.
int restart(char** argv) {
  (void)ServiceManager::from_environment().reloading();
  std::error_code ignored;
  std::string program = std::filesystem::read_symlink("/proc/self/exe", ignored);
  // Linux appends this suffix to the path if an upgrade has replaced the program's file.
  constexpr std::string_view kReplaced = " (deleted)";
  if (program.ends_with(kReplaced)) program.resize(program.size() - kReplaced.size());
  // In an archive for any Linux, /proc/self/exe is only the loader, and a script starts it.
  if (const char* const launcher = std::getenv("DUNLIN_LAUNCHER")) program = launcher;
  ::execve(program.c_str(), argv, c_strings(own_environment()).data());
  return fail_to_start({Errc::io, "cannot restart " + program + ": " + last_os_error()});
}

int fail(const Error& error, int code = kFailure) {
  std::fprintf(stderr, "%s\n", query::for_terminal(error.context).c_str());
  return code;
}

void print_escaped(const std::string& line) {
  std::puts(query::printable(line).c_str());
}

// The command `check`.
int check_start(const Program& program, const std::string& path) {
  const Result<Loaded> loaded = load(program, path);
  if (!loaded.ok()) return kUsage;
  const Result<void> readable = storage::check_data_format(loaded->config.database.data_dir);
  return readable.ok() ? kOk : fail(readable.error());
}

// The command `test` with its arguments.
class TestCommand {
 public:
  explicit TestCommand(CLI::App& command) {
    command.add_option("--input", options_.input, "Try only the input with this id or type");
    given_ = command.add_option("--message", message_,
                                "Feed this message to the inputs; - reads standard input");
    command.add_option("--topic", options_.topic, "MQTT topic of the message")->needs(given_);
    command.add_option("--wait", wait_, "How long to wait for readings (default: 10s)")
        ->excludes(given_);
  }

  int run(const Program& program, const std::string& path) {
    const Result<Duration> wait = parse_duration(wait_);
    if (!wait.ok() || *wait > std::chrono::days(1))
      return fail({Errc::invalid_argument, "write --wait like 30s or 5m, and at most 1d"}, kUsage);
    options_.wait = *wait;
    if (given_->count() > 0) options_.message = message_;
    if (message_ == "-") options_.message->assign(std::istreambuf_iterator<char>(std::cin), {});
    const Result<Loaded> loaded = load(program, path);
    if (!loaded.ok()) return kUsage;
    signal(SIGPIPE, SIG_IGN);
    const Result<bool> works = program.test(loaded->config, options_, print_escaped);
    if (!works.ok()) return fail(works.error(), kUsage);
    return *works ? kOk : kFailure;
  }

 private:
  TestOptions options_;
  std::string message_, wait_ = "10s";
  CLI::Option* given_ = nullptr;
};

// The command `peer`, which needs no configuration file. It passes its arguments on as overrides in
// the environment, so that they also hold after a reload.
class PeerCommand {
 public:
  explicit PeerCommand(CLI::App& command) {
    command.add_option("folder", folder_, "Folder for the data; it is created if necessary")
        ->required();
    command.add_option("--key", key_file_, "File with the group's key, from `dunlin group create`")
        ->required();
    command.add_option("--port", port_, "TCP port for links (default: 7382, or any free one)")
        ->check(CLI::Range(1, 65535));
    command.add_option("--peer", peers_, "HOST:PORT of a peer on another network")
        ->allow_extra_args(false);
    command.add_option("--name", name_, "Name of this peer (default: the host's name)");
  }

  // Returns the path of the configuration in the folder, and writes one if it is missing.
  Result<std::string> prepare(Role role) const {
    const std::string path = folder_ + "/" + default_config_paths(role).front();
    DUNLIN_TRY(make_socket_folder(folder_));
    const Result<void> written = security::create_private_file(
        path,
        "# This peer's settings. Add an [[input]] for each sensor, and start it again.\n"
        "[node]\ndata_dir = \".\"\n\n[[input]]\ntype = \"host\"\n");
    if (!written.ok() && written.error().code != Errc::exists) return written.error();
    ::unsetenv("DUNLIN_NODE__DATA_DIR");  // the file decides, because a restore moves the data
    std::string peers;
    for (const std::string& each : peers_) peers += (peers.empty() ? "" : ",") + each;
    const std::pair<const char*, std::string> overrides[] = {
        {"DUNLIN_GROUP__KEY_FILE", key_file_},
        {"DUNLIN_GROUP__LISTEN", port_ == 0 ? "" : ":" + std::to_string(port_)},
        {"DUNLIN_GROUP__PEERS", peers},
        {"DUNLIN_NODE__NAME", name_}};
    for (const auto& [variable, value] : overrides) {
      if (!value.empty()) ::setenv(variable, value.c_str(), 1);
    }
    return path;
  }

 private:
  std::string folder_, key_file_, name_;
  int port_ = 0;
  std::vector<std::string> peers_;
};

// Formats the number of rejected readings and the state of the broker connection.
std::string describe(const Health& health) {
  const std::string refused = health.readings_refused > 0
                                  ? count_of(health.readings_refused, "reading") + " refused, "
                                  : "";
  if (!health.broker_configured) return refused + "no broker configured";
  return refused + (health.broker_connected ? "broker connected" : "broker not connected") +
         (health.broker_reason.empty() ? "" : ": " + query::printable(health.broker_reason));
}

// Uses Docker's exit codes: 0 healthy, 1 unhealthy.
int healthcheck(const std::string& data_dir) {
  const Result<Health> health = ask_health(data_dir);
  if (!health.ok()) return fail(health.error());
  std::printf("store %s, %s\n", health->store_writable ? "writable" : "not writable",
              describe(*health).c_str());
  return health->store_writable ? kOk : kFailure;
}

// Runs a query directly on the database file, or sends a write to the running node.
Result<void> run_sql(const std::string& data_dir, const std::string& sql,
                     const std::string& format) {
  if (query::kind_of_statement(sql) == query::StatementKind::reads)
    return print_query(data_dir, sql, format);
  DUNLIN_ASSIGN(const auto written, SharedTables::connect(data_dir)->write(sql));
  print_written(written, format);
  return {};
}

int print_logs(const std::string& data_dir, const std::string& format) {
  const Result<Health> health = ask_health(data_dir);
  if (health.ok() && (!health->broker_reason.empty() || health->readings_refused > 0))
    std::fprintf(stderr, "%s\n", describe(*health).c_str());
  const Result<void> done = print_result(query::inspect(log_file_in(data_dir)), format);
  return done.ok() ? kOk : fail(done.error());
}

void announce(node::NodeView& node, const NodeConfig& config, int http_port, int https_port) {
  telemetry::info("started", {{"node", node.brief_report().self.to_string()},
                              {"name", config.database.name},
                              {"version", kVersion},
                              {"revision", kRevision},
                              {"database", log_file_in(config.database.data_dir)},
                              {"http_port", http_port},
                              {"https_port", https_port}});
  const Result<void> notified = ServiceManager::from_environment().ready();
  if (!notified.ok()) telemetry::warn("service_manager", {{"error", notified.error().message()}});
}

// Starts serving the local socket to which the `dunlin` command connects. If that fails,
// disconnects the waiting client.
bool hand_over(const node::LocalSocket& socket, const Hooks& hooks) {
  const Result<void> done =
      hooks.answer_commands(FileDescriptor(::fcntl(socket.fd(), F_DUPFD_CLOEXEC, 0)));
  if (done.ok()) return true;
  telemetry::error("no_command_socket", {{"error", done.error().message()}});
  (void)socket.accept();
  return false;
}

}  // namespace

void serve_until(const std::stop_token& stop, node::NodeView& node, const NodeConfig& config,
                 const Hooks& hooks) {
  const std::string& data_dir = config.database.data_dir;
  using Clock = std::chrono::steady_clock;
  struct Chore {
    Duration every;
    std::function<void()> run;
    Clock::time_point at = Clock::now();
  };
  std::vector<Chore> chores;
  if (hooks.tick) chores.push_back({kTick, hooks.tick});
  const ServiceManager manager = ServiceManager::from_environment();
  if (const std::optional<Duration> interval = ServiceManager::watchdog_interval()) {
    chores.push_back({*interval / 2, [&] {
                        (void)node.revoked({});  // blocks if the node's event loop hangs
                        (void)manager.watchdog();
                      }});
  }
  AckWatch acks;
  ProblemList& problems = node.problems();
  chores.push_back({kAcksEvery, [&] {
                      if (config.database.role == Role::agent) acks.check(node.report());
                      problems.set("acks", acks.problems());
                    }});
  const std::stop_callback on_refused_reload(config.reload_refused, [&] {
    problems.set("reload",
                 make_problem("bad_configuration",
                              "The configuration has errors, so the program still runs with the "
                              "former one. It would not start again."));
  });
  check_name(config, problems);
  check_card(problems);
  Renewal renewal(config, node);
  const std::size_t renewing = chores.size();
  chores.push_back({{}, [&] { chores[renewing].every = renewal.work(); }});
  if (hooks.work) chores.push_back({{}, [&] { chores.back().every = hooks.work(); }});
  const Result<HealthSocket> health = HealthSocket::listen(data_dir);
  if (!health.ok()) telemetry::warn("no_healthcheck", {{"error", health.error().message()}});
  const Result<node::LocalSocket> commands = node::listen_for_commands(data_dir);
  if (!commands.ok()) telemetry::warn("no_command_socket", {{"error", commands.error().message()}});
  int unanswered = commands.ok() ? commands->fd() : -1;
  announce(node, config, hooks.http_port, hooks.https_port);
  const StopEvent event(stop);
  while (!stop.stop_requested()) {
    int wait_ms = event.timeout_ms();
    for (Chore& chore : chores) {
      if (Clock::now() >= chore.at) {
        chore.run();
        chore.at = Clock::now() + chore.every;
      }
      const auto left = std::chrono::ceil<std::chrono::milliseconds>(chore.at - Clock::now());
      const int left_ms = std::max(static_cast<int>(left.count()), 0);
      wait_ms = wait_ms < 0 ? left_ms : std::min(wait_ms, left_ms);
    }
    pollfd polled[] = {{event.fd(), POLLIN, 0},
                       {health.ok() ? health->fd() : -1, POLLIN, 0},
                       {unanswered, POLLIN, 0},
                       {hooks.wake_fd, POLLIN, 0}};
    if (::poll(polled, std::size(polled), wait_ms) <= 0) continue;
    if (polled[3].revents != 0) chores.back().at = Clock::now();
    if (polled[1].revents != 0) health->answer(node, config, acks.warning());
    if (polled[2].revents != 0 && hand_over(*commands, hooks)) unanswered = -1;
  }
}

int fail_to_start(const Error& error) {
  telemetry::error("cannot_start", {{"error", error.message()}});
  return kFailure;
}

int run_program(const Program& program, int argc, char** argv) {
  hide_proxies_from_paho();
  CLI::App app(program.name);
  app.require_subcommand(program.role == Role::gateway ? 0 : 1, 1);  // a gateway runs by default
  const std::string version = program.name + " " + kVersion + " (" + kRevision + ")";
  app.set_version_flag("--version", version, "Print the version");
  const std::vector<std::string> paths = default_config_paths(program.role);
  std::string path;
  const auto with_config = [&](const char* name, const char* help) {
    CLI::App* command = app.add_subcommand(name, help);
    command->add_option("--config", path,
                        "Configuration file (default: ./" + paths[0] + ", else " + paths[1] + ")");
    return command;
  };
  CLI::App* run_command = with_config(
      "run",
      "Run in the foreground until SIGINT or SIGTERM. SIGHUP reads the configuration again; "
      "SIGUSR1 logs everything, and SIGUSR2 returns to the configured level");
  CLI::App* peer_command = app.add_subcommand(
      "peer", "Run as a peer of a group, which shares tables and readings without a server");
  PeerCommand peer(*peer_command);
  CLI::App* check_command = with_config("check", "Report all errors of the configuration");
  CLI::App* test_command = with_config(
      "test",
      "Run the inputs once, or feed them a message, and print the readings. Stores nothing");
  TestCommand test(*test_command);
  CLI::App* attach_command =
      with_config("attach", "Load the kernel's drivers for sensors such as a bme280. Needs root");
  std::string boot;
  attach_command
      ->add_option("--boot", boot, "Boot partition of an image; exit code 10 asks for a reboot")
      ->check(CLI::ExistingDirectory);
  CLI::App* health_command =
      with_config("healthcheck", "Check that the running program answers and can store readings");
  CLI::App* inspect_command = with_config("inspect", "Show the logs in the database");
  CLI::App* sql_command = with_config(
      "sql", "Run an SQL statement: read the database, or let the running program change tables");
  std::string sql;
  sql_command->add_option("query", sql, "SQL statement")->required();
  std::string format = "text";
  bool json = false;
  for (CLI::App* command : {inspect_command, sql_command}) {
    command->add_option("--format", format, "text, csv or json (default: text)")
        ->check(CLI::IsMember({"text", "csv", "json"}));
    command->add_flag("--json", json, "The same as --format json");
  }
  CLI::App* version_command = app.add_subcommand("version", "Print the version");
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? kOk : kUsage;
  }
  if (version_command->parsed()) {
    std::puts(version.c_str());
    return kOk;
  }
  if (attach_command->parsed()) security::publish_board_serial();
  // Docker reserves the exit code 2 of a health check.
  const int unusable = health_command->parsed() ? kFailure : kUsage;
  const Result<std::string> found =
      peer_command->parsed() ? peer.prepare(program.role) : find_config(program.role, path);
  if (!found.ok()) return fail(found.error(), unusable);
  // A gateway without a file looks for one again at each reload.
  path = *found;
  if (check_command->parsed()) return check_start(program, path);
  if (test_command->parsed()) return test.run(program, path);
  if (attach_command->parsed()) return program.attach({path, boot}, print_escaped);
  if (run_command->parsed() || peer_command->parsed() || app.get_subcommands().empty()) {
    const int code = run(program, path);
    return code == Program::kRestart ? restart(argv) : code;
  }
  const Result<std::string> data_dir = data_dir_of(path);
  if (!data_dir.ok()) return fail(data_dir.error(), unusable);
  if (const auto readable = storage::check_data_format(*data_dir); !readable.ok())
    return fail(readable.error());
  if (health_command->parsed()) return healthcheck(*data_dir);
  if (json) format = "json";
  if (inspect_command->parsed()) return print_logs(*data_dir, format);
  const Result<void> done = run_sql(*data_dir, sql, format);
  return done.ok() ? kOk : fail(done.error());
}

}  // namespace dunlin::daemon
