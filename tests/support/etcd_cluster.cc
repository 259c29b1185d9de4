#include "tests/support/etcd_cluster.h"

#include <csignal>
#include <nlohmann/json.hpp>
#include <set>

#include "common/base/os/files.h"
#include "tests/support/eventually.h"
#include "tests/support/http_client.h"
#include "tests/support/mosquitto.h"

namespace dunlin::test {

namespace {

std::string loopback_url(std::uint16_t port) {
  return "http://127.0.0.1:" + std::to_string(port);
}

}  // namespace

Result<std::unique_ptr<EtcdCluster>> EtcdCluster::start(std::size_t nodes) {
  if (!find_program("etcd") || !find_program("etcdctl"))
    return {Errc::not_found, "install etcd-server and etcd-client"};
  std::unique_ptr<EtcdCluster> cluster(new EtcdCluster());
  std::set<std::uint16_t> ports;
  while (ports.size() < 2 * nodes) ports.insert(free_port());
  for (auto port = ports.begin(); port != ports.end();)
    cluster->nodes_.push_back({*port++, *port++});
  DUNLIN_TRY(cluster->replace("", "first"));
  return cluster;
}

std::string EtcdCluster::section(std::size_t first) const {
  std::string urls;
  for (std::size_t i = 0; i < nodes_.size(); ++i)
    urls += (i == 0 ? "" : ",") + loopback_url(port((first + i) % nodes_.size()));
  return "[consensus]\nurl = \"" + urls + "\"\n";
}

std::string EtcdCluster::data_dir(std::size_t node) const {
  return folder_.file("node" + std::to_string(node));
}

// Returns the arguments that both etcd and `etcdctl snapshot restore` need.
std::vector<std::string> EtcdCluster::identity(std::size_t node) const {
  std::string members;
  for (std::size_t i = 0; i < nodes_.size(); ++i)
    members += (i == 0 ? "n" : ",n") + std::to_string(i) + "=" + loopback_url(nodes_[i].peer_port);
  return {"--name=n" + std::to_string(node), "--data-dir=" + data_dir(node),
          "--initial-cluster=" + members, "--initial-cluster-token=" + token_,
          "--initial-advertise-peer-urls=" + loopback_url(nodes_[node].peer_port)};
}

Result<void> EtcdCluster::restart(std::size_t node, const std::vector<std::string>& more) {
  std::vector<std::string> arguments = identity(node);
  arguments.push_back("--listen-peer-urls=" + loopback_url(nodes_[node].peer_port));
  arguments.push_back("--listen-client-urls=" + loopback_url(port(node)));
  arguments.push_back("--advertise-client-urls=" + loopback_url(port(node)));
  arguments.insert(arguments.end(), more.begin(), more.end());
  DUNLIN_ASSIGN(nodes_[node].process,
                ChildProcess::start({"etcd", arguments, {}, data_dir(node) + ".log"}));
  return {};
}

void EtcdCluster::signal(std::size_t node, int number) {
  nodes_[node].process.kill(number);
}

void EtcdCluster::kill(std::size_t node) {
  signal(node, SIGKILL);
  nodes_[node].process.wait(std::chrono::seconds(10));
}

Result<std::size_t> EtcdCluster::leader() {
  std::size_t node = 0;
  const auto leads = [&] {
    node = (node + 1) % nodes_.size();
    const Result<HttpReply> reply = http_post(port(node), "/v3/maintenance/status", "{}");
    auto status = nlohmann::json::parse(reply.ok() ? reply->body : "", nullptr, false);
    return status.contains("leader") && status["leader"] == status["header"]["member_id"];
  };
  if (eventually(leads, std::chrono::seconds(60))) return node;
  return {Errc::timeout, "etcd has no leader"};
}

Result<std::string> EtcdCluster::etcdctl(std::vector<std::string> arguments,
                                         const std::string& input) {
  arguments.push_back("--endpoints=" + loopback_url(port(0)));
  const std::string output = folder_.write("etcdctl.out", "");
  DUNLIN_ASSIGN(ChildProcess process,
                ChildProcess::start({"etcdctl", arguments, {"ETCDCTL_API=3"}, output, true}));
  if (!input.empty()) process.write_stdin(input);
  process.close_stdin();
  const std::optional<int> code = process.wait(std::chrono::seconds(60));
  DUNLIN_ASSIGN(std::string text, read_small_file(output));
  if (code != 0) return {Errc::io, "etcdctl failed: " + text};
  return text;
}

Result<std::string> EtcdCluster::snapshot() {
  const std::string path = folder_.file("snapshot.db");
  DUNLIN_TRY(etcdctl({"snapshot", "save", path}));
  return path;
}

Result<void> EtcdCluster::replace(const std::string& snapshot, const std::string& token) {
  token_ = token;
  for (std::size_t node = 0; node < nodes_.size(); ++node) {
    kill(node);
    std::filesystem::remove_all(data_dir(node));
    std::vector<std::string> arguments = identity(node);
    arguments.insert(arguments.begin(), {"snapshot", "restore", snapshot});
    if (!snapshot.empty()) DUNLIN_TRY(etcdctl(arguments));
  }
  for (std::size_t node = 0; node < nodes_.size(); ++node) DUNLIN_TRY(restart(node));
  DUNLIN_TRY(leader());
  return {};
}

}  // namespace dunlin::test
