#include "common/client/lateness.h"

#include <future>

#include "common/base/text/json.h"

namespace dunlin::client {

namespace {

// Returns a text member of an answer. A hanging node must not block a query of its files.
Result<std::string> ask_briefly(const NodeClient& node, const std::string& target,
                                const char* member) {
  std::stop_source stop;
  auto asked = std::async(std::launch::async, [&] {
    return node.send({.method = "GET", .target = target, .stop = stop.get_token()});
  });
  if (asked.wait_for(std::chrono::seconds(5)) == std::future_status::timeout) stop.request_stop();
  DUNLIN_ASSIGN(const Answer answer, asked.get());
  const auto body = parse_json(answer.body);
  if (!body.contains(member) || !body[member].is_string())
    return Error{Errc::malformed, "its answer has no " + std::string(member)};
  return body[member].get<std::string>();
}

}  // namespace

std::string completeness_target(const series::ReadSet& question) {
  std::string target = "/v1/completeness?from=" + std::to_string(question.time_min) +
                       "&to=" + std::to_string(question.time_max);
  for (const std::string& name : question.streams.listed()) target += "&stream=" + escaped(name);
  for (const std::string& name : question.devices.listed()) target += "&device=" + escaped(name);
  return target;
}

std::string snapshot_parameter(const NodeClient& node) {
  const Result<std::string> id = ask_briefly(node, "/v1/completeness/snapshot", "snapshot");
  // The node treats an unknown snapshot as incomplete.
  return "&snapshot=" + (id.ok() ? escaped(*id) : "none");
}

std::string unanswered_note(const Error& error) {
  if (error.reason == kNotRunning) return node::kStoppedNote;
  return "The node did not say how complete the answer is: " + error.context + ".";
}

node::Lateness remote_lateness(const NodeClient& node, const std::string& data_dir) {
  if (const Result<bool> peers = node::has_peers(data_dir); peers.ok() && !*peers)
    return [](query::Reader&) { return std::string(); };
  return [&node, snapshot = snapshot_parameter(node)](query::Reader& reader) {
    const Result<std::string> note =
        ask_briefly(node, completeness_target(reader.read_set()) + snapshot, "note");
    return note.ok() ? *note : unanswered_note(note.error());
  };
}

}  // namespace dunlin::client
