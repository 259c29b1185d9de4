#pragma once

#include "common/client/node_client.h"
#include "common/node/assessed_reader.h"

// Lets a program that reads a node's files ask that node which readings they lack.
namespace dunlin::client {

// Returns the path and the parameters with which to ask a node about a question.
std::string completeness_target(const series::ReadSet& question);
// Returns a further parameter, which makes the node describe this moment. Waits at most 5 s.
std::string snapshot_parameter(const NodeClient& node);
// Returns the note for an answer that the node could not assess.
std::string unanswered_note(const Error& error);
// Combines the functions above for one query. `node` must outlive the result.
node::Lateness remote_lateness(const NodeClient& node, const std::string& data_dir);

}  // namespace dunlin::client
