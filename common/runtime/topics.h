#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/replication/io.h"
#include "dunlin/transport.h"

namespace dunlin::runtime {

// Topics are dunlin/v1/<fleet>/<cell>/<class>/<node>, where <node> is the writer. Two classes
// differ: .../inbox/<reader>/<writer>, and .../authority/<node>, where <node> is the owner of the
// log. Brokers can therefore restrict every node to its own topics.
std::string topic_name(std::string_view fleet, std::string_view cell, replication::TopicClass topic,
                       const NodeId& node, const NodeId& reader = {});
// Returns the topics on which `self` publishes a message: in one of its cells or in all.
std::vector<std::string> topic_names(std::string_view fleet, const std::vector<std::string>& cells,
                                     const replication::Send& send, const NodeId& self);
// Returns the topic for the MQTT last will. A connection has only one will, so a gateway with
// several cells uses the cell that it shares with the other gateways.
std::string will_topic(std::string_view fleet, const std::vector<std::string>& cells,
                       replication::TopicClass presence, const NodeId& self);

struct ParsedTopic {
  std::string_view cell;
  replication::TopicClass topic;
  NodeId node;
  NodeId reader = {};  // for an inbox only
};
// Returns nothing when the topic is not one of this fleet's.
std::optional<ParsedTopic> parse_topic(std::string_view fleet, std::string_view topic);

// Returns the subscriptions of a node in its cells. `keeps_others`: an agent that keeps logs of
// others.
std::vector<Transport::Subscription> subscriptions(std::string_view fleet,
                                                   const std::vector<std::string>& cells, Role role,
                                                   const NodeId& self, bool keeps_others = false);

// Replaces wildcard subscriptions in `cell` by one for each of `writers`. The authority's log stays
// subscribed from all nodes, because any node may forward it.
std::vector<Transport::Subscription> narrowed(std::vector<Transport::Subscription> subscriptions,
                                              std::string_view fleet, std::string_view cell,
                                              const std::vector<NodeId>& writers);

// Fleet and cell names are topic levels: 1 to 64 characters of [A-Za-z0-9_.-].
bool is_topic_level(std::string_view name);
// Names that begin with '_' are reserved for the fleet.
bool is_cell_name(std::string_view name);

}  // namespace dunlin::runtime
