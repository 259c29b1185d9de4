#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/core/replication/io.h"
#include "dunlin/transport.h"

namespace dunlin::node {

// Returns dunlin/v1/<fleet>/<cell>/, the prefix of all topics of a group of nodes.
std::string topic_root(std::string_view fleet, std::string_view cell);
// Builds the MQTT topic dunlin/v1/<fleet>/<cell>/<class>/<node>. A cell is a group of nodes. <node>
// is the publisher, so broker ACLs can restrict each node to its own topics. Exceptions:
// - .../inbox/<reader>/<node> also contains the recipient.
// - In .../authority/<node>, <node> is the log's owner rather than the publisher.
std::string topic_name(std::string_view fleet, std::string_view cell, replication::TopicClass topic,
                       const NodeId& node, const NodeId& reader = {});
// Returns the topics on which `self` publishes `send`: one for each cell that it is addressed to.
std::vector<std::string> topic_names(std::string_view fleet, const std::vector<std::string>& cells,
                                     const replication::Send& send, const NodeId& self);
// Returns the topic of the MQTT last will, which tells peers that this node is gone. A connection
// has only one will. So a gateway that serves several cells (groups of nodes) puts the will on a
// topic that the other gateways read.
std::string will_topic(std::string_view fleet, const std::vector<std::string>& cells,
                       replication::TopicClass presence, const NodeId& self);

struct ParsedTopic {
  std::string_view cell;
  replication::TopicClass topic;
  NodeId node;
  NodeId reader = {};  // the recipient; set only for an inbox topic
};
// Inverse of topic_name(). Returns nothing if the topic is malformed or belongs to another fleet.
std::optional<ParsedTopic> parse_topic(std::string_view fleet, std::string_view topic);

// Returns the MQTT subscriptions that a node needs. Set `keeps_others` for an agent that replicates
// other nodes' logs.
std::vector<Transport::Subscription> subscriptions(std::string_view fleet,
                                                   const std::vector<std::string>& cells, Role role,
                                                   const NodeId& self, bool keeps_others = false,
                                                   const NodeId* authority = nullptr);

// Replaces each wildcard subscription in `cell` with one subscription per node in `writers`. Leaves
// the wildcard for the certificate authority's log, because any node may forward that log.
std::vector<Transport::Subscription> narrowed(std::vector<Transport::Subscription> subscriptions,
                                              std::string_view fleet, std::string_view cell,
                                              const std::vector<NodeId>& writers);

// Fleet and cell names are topic levels: 1 to 64 characters of [A-Za-z0-9_.-].
bool is_topic_level(std::string_view name);
// Returns whether users may give a cell this name. Names that begin with '_' are reserved.
bool is_cell_name(std::string_view name);

}  // namespace dunlin::node
