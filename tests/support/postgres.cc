#include "tests/support/postgres.h"

#include <pwd.h>
#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <sstream>

#include "tests/support/eventually.h"

namespace dunlin::test {

namespace fs = std::filesystem;

namespace {

std::string whole_file(const std::string& path) {
  std::ostringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

}  // namespace

std::string PostgresServer::sink_keys() const {
  return "type = \"postgresql\"\nurl = \"postgresql://dunlin@127.0.0.1:" + std::to_string(port_) +
         "/fleet\"\npassword_file = \"" + folder_.write("password", kPassword) + "\"\n";
}

// PostgreSQL refuses to run as root.
Result<ChildProcess::Options> PostgresServer::command(const std::string& program,
                                                      std::vector<std::string> args) const {
  std::error_code missing;
  std::string path;
  for (const auto& version : fs::directory_iterator("/usr/lib/postgresql", missing))
    if (fs::exists(version.path() / "bin/postgres")) path = version.path() / "bin" / program;
  if (path.empty()) return {Errc::not_found, "PostgreSQL is not installed"};
  if (::geteuid() != 0) return ChildProcess::Options{path, std::move(args)};
  const passwd* const user = ::getpwnam("postgres");
  if (user == nullptr || ::chown(folder_.path().c_str(), user->pw_uid, user->pw_gid) != 0)
    return {Errc::io, "cannot give a folder to the user postgres"};
  args.insert(args.begin(),
              {"--reuid=postgres", "--regid=postgres", "--clear-groups", "env", "-C", "/", path});
  return ChildProcess::Options{"setpriv", std::move(args)};
}

Result<std::string> PostgresServer::run(const std::string& program,
                                        std::vector<std::string> args) const {
  static std::atomic<int> runs = 0;
  DUNLIN_ASSIGN(ChildProcess::Options options, command(program, std::move(args)));
  options.env = {"PGHOST=" + folder_.path().string(), "PGPORT=" + std::to_string(port_),
                 "PGUSER=postgres", "PGDATABASE=fleet", "PGTZ=UTC"};
  options.output_file = file("output" + std::to_string(runs++));
  const std::optional<int> code = run_program(options, std::chrono::minutes(10));
  const std::string output = whole_file(options.output_file);
  fs::remove(options.output_file);
  if (code != 0) return {Errc::io, program + " failed: " + output};
  return output;
}

std::string PostgresServer::sql(const std::string& statements) const {
  const Result<std::string> output = run("psql", {"-XAtq", "-c", statements});
  if (!output.ok()) return output.error().context;
  return output->substr(0, output->size() - (output->ends_with('\n') ? 1 : 0));
}

std::string PostgresServer::log() const {
  return whole_file(file("server.log"));
}

Result<void> PostgresServer::start() {
  if (process_.running()) return {};
  const bool fresh = !fs::exists(file("data"));
  if (fresh) {
    DUNLIN_TRY(run("initdb", {"-D", file("data"), "-U", "postgres", "-N", "-E", "UTF8",
                              "--locale=C", "--auth-local=trust", "--auth-host=scram-sha-256"}));
  }
  DUNLIN_ASSIGN(
      ChildProcess::Options options,
      command("postgres", {"-D", file("data"), "-k", folder_.path(), "-p", std::to_string(port_),
                           "-h", "127.0.0.1", "-c", "dynamic_shared_memory_type=mmap"}));
  options.output_file = file("server.log");
  // The server refuses to start until the processes of a killed one have ended.
  const bool ready = eventually(
      [&] {
        if (process_.running()) return run("pg_isready", {"-d", "postgres"}).ok();
        if (Result<ChildProcess> started = ChildProcess::start(options); started.ok())
          process_ = *std::move(started);
        return false;
      },
      std::chrono::seconds(90));
  if (!ready) return {Errc::timeout, "PostgreSQL did not start: " + log()};
  if (!fresh) return {};
  DUNLIN_TRY(run("psql", {"-Xq", "-d", "postgres", "-c",
                          "CREATE USER dunlin PASSWORD '" + std::string(kPassword) + "'", "-c",
                          "CREATE DATABASE fleet OWNER dunlin"}));
  return {};
}

void PostgresServer::signal(int number) {
  if (!process_.running()) return;
  process_.kill(SIGSTOP);  // pause the server, so that it starts no more child processes
  const std::string pid = std::to_string(process_.pid());
  std::istringstream children(whole_file("/proc/" + pid + "/task/" + pid + "/children"));
  for (pid_t child = 0; children >> child;) ::kill(child, number);
  process_.kill(number);
}

void PostgresServer::kill(std::uint64_t) {
  signal(SIGKILL);
  process_.wait(std::chrono::seconds(20));
}

Result<void> PostgresServer::backup() {
  fs::remove_all(file("backup"));
  DUNLIN_TRY(run("pg_basebackup", {"-D", file("backup"), "--checkpoint=fast", "--no-sync"}));
  return {};
}

Result<void> PostgresServer::restore() {
  kill(0);
  fs::remove_all(file("data"));
  fs::rename(file("backup"), file("data"));
  return start();
}

Result<std::vector<std::int64_t>> PostgresServer::numbers() {
  DUNLIN_ASSIGN(const std::string output,
                run("psql", {"-XAtq", "-c", "SELECT n FROM dunlin.stream_air"}));
  std::istringstream lines(output);
  std::vector<std::int64_t> values;
  for (std::int64_t value = 0; lines >> value;) values.push_back(value);
  return values;
}

}  // namespace dunlin::test
