#pragma once

#include "cli/commands/node_command.h"
#include "common/client/lateness.h"
#include "common/series/warnings/read_set.h"

namespace dunlin::cli {

using client::completeness_target;

// Adds the option --wait-complete[=LENGTH].
void add_wait_complete(NodeCommand& command);

// Asks a node how complete an answer is (docs/reference/http.md, "Completeness"), and waits for the
// missing readings if the user gave --wait-complete.
class CompletenessCheck {
 public:
  // `args` must outlive the check.
  explicit CompletenessCheck(const NodeArguments& args) : args_(args) {}

  bool waits() const { return !args_.wait_complete.empty(); }
  // Makes ask() describe this moment. Call it before a query whose question is known only
  // afterwards.
  Result<void> take_snapshot();
  // Asks the node about a question. While waits(), asks again until no more readings can arrive or
  // the time is up.
  Result<void> ask(const series::ReadSet& question);
  // Takes the member `completeness` of a node's answer, which may be null.
  void take(const nlohmann::json& completeness);
  // Returns the question that such a member is about.
  static series::ReadSet question_in(const nlohmann::json& completeness);

  // Prints the note to standard error, if there is one. Returns the exit code of the command.
  int finish() const;

 private:
  // Returns whether the node may store readings of other nodes, as far as its files tell.
  Result<bool> has_peers() const;

  const NodeArguments& args_;
  std::string snapshot_;  // a parameter for the request, or ""
  Warnings warnings_;
  bool gave_up_ = false;
};

}  // namespace dunlin::cli
