#pragma once

#include "tests/support/engine_server.h"
#include "tests/support/mosquitto.h"
#include "tests/support/process.h"
#include "tests/support/temp_dir.h"

namespace dunlin::test {

// Debian's ClickHouse: one server, or the cluster `fleet` of two servers with ZooKeeper. The sink's
// user `dunlin` has a password. If DUNLIN_CHDB names tests/interop/engines/chdb/server.mjs, that is
// the only server, whatever the shape.
class ClickHouseServers final : public EngineServer {
 public:
  static constexpr char kPassword[] = "s3cret-of-the-sink";
  enum class Shape { single, two_shards, two_replicas };
  // `more_keys` are further lines of sink_keys().
  explicit ClickHouseServers(Shape shape, std::string more_keys = "");

  std::string sink_keys() const override;
  Result<void> start() override;
  // The choices 0 and 1 are the servers, and 2 is ZooKeeper.
  void kill(std::uint64_t choice) override;
  // These two functions save and restore the files of all servers and of ZooKeeper.
  Result<void> backup() override;
  Result<void> restore() override;
  Result<std::vector<std::int64_t>> numbers() override;

  // These two save and restore the tables of one shard while its server keeps running.
  Result<void> backup_shard(std::size_t server);
  Result<void> restore_shard(std::size_t server);

  // Returns the rows with tabs between their values and without the last newline, or the error.
  std::string sql(const std::string& query, std::size_t server = 0) const;
  bool is_cluster() const { return shape_ != Shape::single; }
  std::uint16_t native_port() const { return servers_[0].native; }
  // Returns the folder of a server's files, with a slash at its end.
  std::string data(std::size_t server) const;

 private:
  struct Server {
    std::uint16_t http = free_port(), native = free_port(), replication = free_port();
    ChildProcess process;
  };
  std::string configuration(std::size_t server) const;
  Result<void> start_zookeeper();
  Result<void> run(const std::string& statement, std::size_t server) const;

  TempDir folder_;
  const Shape shape_;
  const std::string more_keys_;
  const std::uint16_t zookeeper_port_ = free_port();
  ChildProcess zookeeper_;
  std::vector<Server> servers_;
};

}  // namespace dunlin::test
