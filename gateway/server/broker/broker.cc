#include "gateway/server/broker/broker.h"

#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <condition_variable>
#include <filesystem>
#include <fstream>
#include <map>
#include <mutex>
#include <optional>
#include <system_error>
#include <thread>
#include <vector>

#include "common/base/net/host_port.h"
#include "common/daemon/broker_access.h"
#include "common/fleet/question.h"
#include "common/fleet/update/transfer.h"
#include "common/node/history_topic.h"
#include "common/node/known_servers.h"
#include "common/node/topics.h"

namespace dunlin::server {

namespace {

// Returns whether the process has a SIGHUP handler, or nullopt if it is not a running mosquitto.
std::optional<bool> catches_sighup(pid_t pid) {
  std::ifstream status("/proc/" + std::to_string(pid) + "/status");
  std::string name, state;
  std::uint64_t caught = 0;
  for (std::string word; status >> word;) {
    if (word == "Name:") status >> name;
    if (word == "State:") status >> state;
    if (word == "SigCgt:") status >> std::hex >> caught;
  }
  if (name != "mosquitto" || state == "Z") return std::nullopt;
  return (caught >> (SIGHUP - 1) & 1) != 0;
}

// Returns the lines that let a member use the topics for managing the devices of one cell.
std::string management_rights(const std::string& fleet, const std::string& cell,
                              const security::Certificate& certificate) {
  const security::Member& member = *certificate.member();
  const auto desired = [&](const std::string& device) {
    return node::topic_root(fleet, cell) + fleet::kDesiredTopic + device + "\n";
  };
  const auto answer = [&](const std::string& device) {
    return node::topic_root(fleet, cell) + fleet::kAnswerTopic + device + "\n";
  };
  const std::string self = certificate.node().to_string();
  if (member.is_agent()) return "topic read " + desired(self) + "topic write " + answer(self);
  return member.may_manage() ? "topic write " + desired("+") + "topic read " + answer("+") : "";
}

// Returns the lines that let a member download releases in one cell, or serve them.
std::string release_rights(const std::string& fleet, const std::string& cell,
                           const security::Certificate& certificate) {
  const auto line = [&](const std::string& right, const char* topic, const std::string& node) {
    return "topic " + right + " " + node::topic_root(fleet, cell) + topic + node + "\n";
  };
  const bool agent = certificate.member()->is_agent();
  const std::string self = certificate.node().to_string();
  std::string out;
  if (agent != (cell == kBackboneName))
    out = line("write", update::kWantTopic, self) + line("read", update::kPieceTopic, self);
  if (!agent)
    out += line("read", update::kWantTopic, "+") + line("write", update::kPieceTopic, "+");
  return out;
}

constexpr auto kTimeout = std::chrono::seconds(10);

// Waits until the broker delivers our own published message back to us, which confirms its receipt.
class Echo final : public TransportEvents {
 public:
  void expect(const std::string& topic, const Bytes& message) {
    const std::lock_guard lock(mutex_);
    topic_ = topic;
    message_ = message;
  }

  void on_connected() override {
    const std::lock_guard lock(mutex_);
    connected_ = true;
    changed_.notify_all();
  }
  void on_disconnected(const Error& reason) override {
    const std::lock_guard lock(mutex_);
    reason_ = reason;
    changed_.notify_all();
  }
  void on_message(std::string_view topic, ByteView payload, bool retained) override {
    if (retained) return;  // from an earlier run
    const std::lock_guard lock(mutex_);
    if (topic == topic_ && std::ranges::equal(payload, message_)) topic_.clear();
    changed_.notify_all();
  }

  Result<void> first_attempt() {
    std::unique_lock lock(mutex_);
    changed_.wait_for(lock, 2 * kTimeout, [&] { return connected_ || reason_; });
    if (connected_) return {};
    return reason_.value_or(Error{Errc::timeout, "the broker does not answer"});
  }
  // Waits until we are connected, and the expected message has come back.
  bool hears() {
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, kTimeout, [&] { return connected_ && topic_.empty(); });
  }
  Error failure(const std::string& what) {
    const std::lock_guard lock(mutex_);
    return {Errc::timeout, reason_ ? what + ": " + reason_->message() : what};
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  bool connected_ = false;
  std::string topic_;
  Bytes message_;
  std::optional<Error> reason_;
};

}  // namespace

std::string broker_plugin() {
  std::error_code unknown;
  const auto program = std::filesystem::read_symlink("/proc/self/exe", unknown);
  return program.parent_path().parent_path() / "lib/dunlin/dunlin-mosquitto.so";
}

std::string broker_configuration(const std::string& folder, const std::vector<std::string>& hosts,
                                 std::uint16_t port, const std::string& user,
                                 const std::string& plugin) {
  const bool local = std::all_of(hosts.begin(), hosts.end(), [](const std::string& host) {
    return HostPort{host}.is_loopback();
  });
  const auto file = [&](const char* key, const char* name) {
    return std::string(key) + " " + folder + "/" + name + "\n";
  };
  return "# Configures mosquitto 2.0. Made by dunlin. Send SIGHUP after a change.\n"
         "user " +
         user + "\nlistener " + std::to_string(port) + (local ? " 127.0.0.1\n" : "\n") +
         file("cafile", "fleet.crt") + file("certfile", "broker.crt") +
         file("keyfile", "broker.key") + file("pid_file", "mosquitto.pid") +
         "tls_version tlsv1.2\n"
         "require_certificate true\n"
         "use_identity_as_username true\n"
         "use_username_as_clientid true\n"
         "plugin " +
         plugin + "\n" + file("plugin_opt_acl_file", "acl") +
         "set_tcp_nodelay true\n"
         "message_size_limit 262144\n"
         "max_packet_size 266240\n"
         // These two bound the messages of QoS 1 that a client does not acknowledge.
         "max_inflight_bytes 16777216\n"
         "max_queued_bytes 16777216\n"
         "memory_limit 536870912\n"
         // An agent on a paid link asks for 18 hours. With less, it would pay for many pings.
         "max_keepalive 65535\n" +
         std::string(kOwnBrokerLines);
}

std::string bridge_include(const std::string& fleet, const NodeId& own_gateway) {
  return "plugin_opt_bridge_topic " + node::bridge_topics(fleet) + own_gateway.to_string() +
         "\ninclude_dir bridge\n";
}

std::string bridge_configuration(const std::string& fleet, const security::Server& first,
                                 const NodeId& own_gateway, const NodeId& broker) {
  std::string addresses;
  for (const std::string& host : first.hosts) {
    // The broker's sandbox cannot reach an mDNS resolver.
    if (addresses.empty() || !host.ends_with(".local"))
      addresses += " " + host + ":" + std::to_string(first.broker_port);
  }
  const std::string id = broker.to_string();
  return "# Made by dunlin, which replaces this file when the first server moves.\n"
         "connection first-server\n"
         "addresses" +
         addresses +
         "\n"
         "round_robin true\n"
         "restart_timeout 2\n"
         "keepalive_interval 10\n"
         "cleansession true\n"
         "bridge_protocol_version mqttv50\n"
         "bridge_alpn mqtt\n"
         "bridge_cafile fleet.crt\n"
         "bridge_certfile broker.crt\n"
         "bridge_keyfile broker.key\n"
         // mosquitto checks the rights of a retained message's sender by these names.
         "local_username " +
         id + "\nremote_username " + id + "\nremote_clientid " + id + "\nnotification_topic " +
         node::bridge_topics(fleet) + own_gateway.to_string() + "\ntopic " +
         node::fleet_root(fleet) + "# both 0\n";
}

std::string bridge_rights(const std::string& fleet, const NodeId& broker) {
  return "\n# a bridge\nuser " + broker.to_string() + "\ntopic readwrite " +
         node::fleet_root(fleet) + "#\n";
}

std::string operator_rights(const std::string& fleet, const NodeId& authority,
                            const NodeId& fleet_operator) {
  return "# Made by dunlin, which replaces this file when the members change.\n"
         "\n# the operator\nuser " +
         fleet_operator.to_string() + "\ntopic readwrite " +
         node::topic_name(fleet, "+", replication::TopicClass::authority, authority) +
         "\ntopic read $SYS/broker/#\n";
}

std::string member_rights(const std::string& fleet, const NodeId& authority,
                          std::span<const security::Certificate> members,
                          std::span<const security::Certificate> fetchers) {
  using replication::TopicClass;
  std::string out;
  // For each cell (group of nodes), the nodes that fetch logs from its agents.
  std::map<std::string, std::vector<NodeId>> fetching;
  for (const security::Certificate& certificate : fetchers) {
    const security::Member& member = *certificate.member();
    if (member.role != "gateway" && member.role != security::kMirrorRole) continue;
    for (const std::string& cell : security::cells_of(member.cell))
      fetching[cell].push_back(certificate.node());
  }
  for (const security::Certificate& certificate : members) {
    const security::Member& member = *certificate.member();
    const bool mirror = member.role == security::kMirrorRole;
    if (!member.is_agent() && member.role != "gateway") continue;
    const NodeId node = certificate.node();
    const bool gateway = member.role == "gateway";
    std::vector<std::string> cells = security::cells_of(member.cell);
    if (gateway) cells.emplace_back(kBackboneName);
    out += "\n# " + member.role + " " + member.name + "\nuser " + node.to_string() + "\n";
    const auto role = gateway ? Role::gateway : Role::agent;
    for (const auto& subscription : node::subscriptions(fleet, cells, role, node, mirror))
      out += "topic read " + subscription.filter + "\n";
    if (gateway) {
      out += "topic read $SYS/broker/#\n";
      out += "topic read " + node::bridge_topics(fleet) + "+\n";
      out += "topic write " + node::sync_topic(fleet) + "\n";
      out += "topic read " + node::history_topics(fleet) + node.to_string() + "/+\n";
      out += "topic write " + node::history_topics(fleet) + "+/" + node.to_string() + "\n";
    }
    for (const std::string& cell : cells) {
      const auto own = [&](TopicClass topic) {
        out += "topic write " + node::topic_name(fleet, cell, topic, node) + "\n";
      };
      const auto all = [&](TopicClass topic) {
        const std::string name = node::topic_name(fleet, cell, topic, node);
        out += "topic write " + name.substr(0, name.rfind('/')) + "/+\n";
      };
      own(replication::presence_topic(gateway || mirror));
      // A mirror (an agent that may store other nodes' logs) can also run as an ordinary agent. So
      // it needs the right to publish on the `hello` topic, where ordinary agents announce
      // themselves.
      if (mirror) own(TopicClass::hello);
      own(TopicClass::live);
      own(TopicClass::gossip);
      own(TopicClass::bulk);
      const auto inbox = [&](const NodeId& reader) {
        return node::topic_name(fleet, cell, TopicClass::inbox, node, reader);
      };
      if (gateway || mirror) {
        std::string any = inbox({});
        const std::string nobodys = NodeId{}.to_string();
        out += "topic write " + any.replace(any.find(nobodys), nobodys.size(), "+") + "\n";
      } else {
        // Name each recipient to whose inbox topic the agent may write. With a wildcard, a hostile
        // agent could fill the broker with retained messages for nodes that do not exist.
        for (const NodeId& each : fetching[cell]) out += "topic write " + inbox(each) + "\n";
      }
      if (cell != kBackboneName) out += management_rights(fleet, cell, certificate);
      out += release_rights(fleet, cell, certificate);
      if (!gateway) continue;
      all(TopicClass::hello);
      all(TopicClass::gate);
      out += "topic write " + node::servers_topic(fleet, cell) + "\n";
      out += "topic write " + node::topic_name(fleet, cell, TopicClass::authority, authority);
      out += "\n";
    }
  }
  return out;
}

Result<void> publish(TransportOptions how, const std::string& fleet, const NodeId& authority,
                     const std::map<std::string, std::vector<Bytes>>& messages) {
  const auto topic_in = [&](const std::string& cell) {
    return node::topic_name(fleet, cell, replication::TopicClass::authority, authority);
  };
  const std::vector<Transport::Subscription> subscriptions{{topic_in("+"), 1}};
  const std::string broker = how.url;
  Echo echo;
  DUNLIN_ASSIGN(const std::unique_ptr<Transport> transport, make_transport(std::move(how)));
  DUNLIN_TRY(transport->start(echo, subscriptions, {}));
  if (!echo.hears()) return echo.failure("cannot reach the broker " + broker);
  for (const auto& [cell, list] : messages) {
    for (const Bytes& message : list) {
      const bool last = &message == &list.back();
      echo.expect(topic_in(cell), message);
      DUNLIN_TRY(daemon::publish_blocking(*transport, topic_in(cell), message,
                                          {.qos = 1, .retain = last}, std::chrono::seconds(10)));
      if (!echo.hears())
        return echo.failure(broker + " took the authority's log, but did not send it back");
      // A gateway drops what does not fit into its mailbox.
      if (!last) std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
  }
  transport->stop(true);
  return {};
}

Result<void> try_broker(TransportOptions how) {
  how.client_id = "dunlin-doctor-" + std::to_string(::getpid());
  Echo echo;
  DUNLIN_ASSIGN(const std::unique_ptr<Transport> transport, make_transport(std::move(how)));
  DUNLIN_TRY(transport->start(echo, {}, {}));
  const Result<void> connected = echo.first_attempt();
  transport->stop(true);
  return connected;
}

Result<void> signal_broker(const std::string& pid_file, int signal) {
  std::error_code unknown;
  if (!std::filesystem::exists(pid_file, unknown) && !unknown) return {};
  pid_t pid = 0;
  if (!(std::ifstream(pid_file) >> pid) || pid <= 1)
    return {Errc::io, "cannot read the broker's process id from " + pid_file};
  // Mosquitto writes its PID file and loads its ACL before it installs its signal handlers.
  // Until then, SIGHUP would kill it.
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(5);
  while (catches_sighup(pid) == false) {
    if (std::chrono::steady_clock::now() > deadline)
      return {Errc::io, "mosquitto is still starting; send it SIGHUP when it runs"};
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  if (!catches_sighup(pid).has_value() || ::kill(pid, signal) == 0) return {};
  return {Errc::io, "cannot send a signal to mosquitto, process " + std::to_string(pid) + ": " +
                        std::generic_category().message(errno)};
}

}  // namespace dunlin::server
