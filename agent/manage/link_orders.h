#pragma once

#include "common/fleet/link_commands.h"
#include "common/node/node_view.h"

// Decides what an agent on a paid link may send and download (docs/guides/manage.md).
namespace dunlin::agent {

// Returns how many bytes the agent may use without the operator's consent; nothing if there is no
// limit, because it has no budget or its link is unmetered.
std::optional<std::uint64_t> spare_bytes_in(const node::NodeReport& report);

// Remembers what fetches will still cost. Otherwise several could each count on the same spare
// bytes.
class PromisedBytes {
 public:
  void add(std::uint64_t bytes, const node::NodeReport& report);
  // Returns the report with fewer spare bytes.
  node::NodeReport subtracted_from(node::NodeReport report) const;

 private:
  std::uint64_t left(std::uint64_t used) const;
  std::uint64_t from_ = 0,
                until_ = 0;  // the month's count at the last promise, and once all is sent
};

struct LinkAnswer {
  replication::LinkOrder order;
  std::string detail;       // for the result of the command
  std::uint64_t bytes = 0;  // what the order will cost
};
// Turns the command fetch, unmetered or allow into an order. Errors are for the operator.
Result<LinkAnswer> answer_link_command(const std::string& name, const std::string& argument,
                                       const node::NodeReport& report);

// Returns why a download must wait, with the command that consents; "" if it may go on. A download
// that has not `begun` also needs room for the headers, so that it does not stop before its end.
std::string download_obstacle(std::uint64_t bytes, bool begun, const node::NodeReport& report);

}  // namespace dunlin::agent
