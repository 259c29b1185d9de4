#include "cli/broker/broker_files.h"

#include <algorithm>
#include <map>

#include "common/base/host_port.h"
#include "common/manage/desired_state.h"
#include "common/node/topics.h"
#include "common/update/transfer.h"

namespace dunlin::cli {

namespace {

// Returns the lines that let a member use the topics for managing the devices of one cell.
std::string management_rights(const std::string& fleet, const std::string& cell,
                              const security::Certificate& certificate) {
  const security::Member& member = *certificate.member();
  const auto desired = [&](const std::string& device) {
    return node::topic_root(fleet, cell) + manage::kDesiredTopic + device + "\n";
  };
  if (member.is_agent()) return "topic read " + desired(certificate.node().to_string());
  return member.may_manage() ? "topic write " + desired("+") : "";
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

}  // namespace

std::string broker_configuration(const std::string& folder, const std::vector<std::string>& hosts,
                                 std::uint16_t port, const std::string& user) {
  const bool local = std::all_of(hosts.begin(), hosts.end(), [](const std::string& host) {
    return HostPort{host}.is_loopback();
  });
  const auto file = [&](const char* key, const char* name) {
    return std::string(key) + " " + folder + "/" + name + "\n";
  };
  return "# Configures mosquitto 2.0. Made by `dunlin fleet init`. Send SIGHUP after a change.\n"
         "user " +
         user + "\nlistener " + std::to_string(port) + (local ? " 127.0.0.1\n" : "\n") +
         file("cafile", "fleet.crt") + file("certfile", "broker.crt") +
         file("keyfile", "broker.key") + file("pid_file", "mosquitto.pid") +
         "tls_version tlsv1.2\n"
         "require_certificate true\n"
         "use_identity_as_username true\n"
         "use_username_as_clientid true\n" +
         file("acl_file", "acl") +
         "set_tcp_nodelay true\n"
         "message_size_limit 262144\n"
         "max_queued_bytes 67108864\n"
         "memory_limit 536870912\n"
         "max_keepalive 300\n";
}

std::string broker_rights(const std::string& fleet, const NodeId& authority,
                          const NodeId& fleet_operator,
                          const std::vector<security::Certificate>& members) {
  using replication::TopicClass;
  std::string out = "# Made by dunlin, which replaces this file when the members change.\n";
  out += "\n# the operator\nuser " + fleet_operator.to_string() + "\ntopic readwrite " +
         node::topic_name(fleet, "+", TopicClass::authority, authority) +
         "\ntopic read $SYS/broker/#\n";
  // For each cell (group of nodes), the nodes that fetch logs from its agents.
  std::map<std::string, std::vector<NodeId>> fetching;
  for (const security::Certificate& certificate : members) {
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
    if (gateway) out += "topic read $SYS/broker/#\n";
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
      out += "topic write " + node::topic_name(fleet, cell, TopicClass::authority, authority);
      out += "\n";
    }
  }
  return out;
}

}  // namespace dunlin::cli
