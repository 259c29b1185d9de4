#pragma once

#include <memory>

#include "tests/support/process.h"
#include "tests/support/temp_dir.h"

namespace dunlin::test {

// Real etcd nodes on free loopback ports. The destructor stops them by their pids.
class EtcdCluster {
 public:
  // Returns once the cluster has a leader. Returns `not_found` when etcd is not installed.
  static Result<std::unique_ptr<EtcdCluster>> start(std::size_t nodes);

  std::uint16_t port(std::size_t node) const { return nodes_[node].port; }
  // Returns the section [consensus] for a gateway. Its list of URLs begins with the node `first`.
  std::string section(std::size_t first = 0) const;
  // Waits until a running node is the leader, and returns its index.
  Result<std::size_t> leader();

  void kill(std::size_t node);                // sends SIGKILL
  void signal(std::size_t node, int number);  // sends another signal, such as SIGSTOP
  // Starts a node again, and does not wait for it. The arguments in `more` override the usual ones.
  Result<void> restart(std::size_t node, const std::vector<std::string>& more = {});
  // Runs etcdctl against the first node, and returns its output.
  Result<std::string> etcdctl(std::vector<std::string> arguments, const std::string& input = {});

  // Saves a snapshot, and returns its path.
  Result<std::string> snapshot();
  // Replaces all nodes with ones that hold a snapshot, or nothing if `snapshot` is empty. The
  // cluster gets another id only if `token` differs from the last one, which is "first" at first.
  Result<void> replace(const std::string& snapshot, const std::string& token);

 private:
  struct Node {
    std::uint16_t port = 0, peer_port = 0;
    ChildProcess process = {};
  };
  EtcdCluster() = default;
  std::string data_dir(std::size_t node) const;
  std::vector<std::string> identity(std::size_t node) const;

  TempDir folder_;
  std::string token_;
  std::vector<Node> nodes_;
};

}  // namespace dunlin::test
