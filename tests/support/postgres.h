#pragma once

#include "tests/support/engine_server.h"
#include "tests/support/mosquitto.h"
#include "tests/support/process.h"
#include "tests/support/temp_dir.h"

namespace dunlin::test {

// Debian's PostgreSQL with its default settings. The sink's user `dunlin` has a password and owns
// the database `fleet`.
class PostgresServer final : public EngineServer {
 public:
  static constexpr char kPassword[] = "s3cret-of-the-sink";
  ~PostgresServer() override { kill(0); }

  std::string sink_keys() const override;
  Result<void> start() override;
  void kill(std::uint64_t choice) override;
  Result<void> backup() override;
  Result<void> restore() override;
  Result<std::vector<std::int64_t>> numbers() override;

  // Runs a client such as psql or pg_dump as a superuser of `fleet`, and returns its output.
  Result<std::string> run(const std::string& program, std::vector<std::string> args) const;
  // Returns the rows with '|' between their values and without the last newline, or else the error.
  std::string sql(const std::string& statements) const;
  std::string file(const std::string& name) const { return folder_.file(name); }
  std::string log() const;
  std::uint16_t port() const { return port_; }
  // Sends a signal to all processes of the server.
  void signal(int number);

 private:
  Result<ChildProcess::Options> command(const std::string& program,
                                        std::vector<std::string> args) const;

  TempDir folder_;
  const std::uint16_t port_ = free_port();
  ChildProcess process_;
};

}  // namespace dunlin::test
