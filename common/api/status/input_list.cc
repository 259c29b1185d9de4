#include "common/api/status/input_list.h"

#include <algorithm>

#include "common/api/request_body.h"
#include "common/core/replication/origin/origin_options.h"
#include "common/core/replication/peers/micro_peer.h"
#include "common/fleet/desired_state.h"
#include "common/fleet/input_states.h"
#include "common/fleet/micro_devices.h"
#include "common/fleet/report.h"
#include "common/query/output/format_table.h"

namespace dunlin::api {

namespace {

using replication::NodeStatus;

// `time` is when the node described its inputs; 0 if unknown.
SqlResult input_rows(const fleet::InputStates& inputs, UtcMicros time) {
  SqlResult out{{"input", "type", "state", "error", "error_us", "reported_us", "stream"}, {}};
  const bool dated = time >= kEarliestPlausibleUtc;
  for (const fleet::InputState& input : inputs) {
    const bool erred = !input.error.empty();
    out.rows.push_back(
        {input.id, input.type, input.state, erred ? SqlValue(input.error) : SqlValue(),
         erred && dated ? SqlValue(std::int64_t{time - input.error_age.count()}) : SqlValue(),
         dated ? SqlValue(std::int64_t{time}) : SqlValue(),
         input.awaited_stream.empty() ? SqlValue() : SqlValue(input.awaited_stream)});
  }
  return out;
}

// Returns the rows from the newest report of the node's present epoch, or else from its Hello.
Result<SqlResult> reported_inputs(query::Reader& reader, const NodeStatus& node) {
  for (const replication::LogStatus& log : node.logs) {
    if (log.sealed || log.log.track != replication::track_of(fleet::kReports)) continue;
    const SqlValues values{node.node.to_string(), epoch_text(log.log.epoch)};
    const Result<SqlResult> found = reader.query(
        "SELECT time, data FROM \"stream_@reports\" WHERE node = ?1 AND epoch = ?2"
        " AND kind = 'inputs' ORDER BY seq DESC, row DESC LIMIT 1",
        values);
    // The gateway may know of the log before it has the definition of the stream.
    if (!found.ok() && found.error().code != Errc::invalid_argument) return found.error();
    if (!found.ok() || found->rows.empty()) continue;
    const auto* const time = std::get_if<std::int64_t>(&found->rows[0][0]);
    const auto* const text = std::get_if<std::string>(&found->rows[0][1]);
    return input_rows(fleet::inputs_from(text == nullptr ? "" : *text),
                      time == nullptr ? 0 : *time);
  }
  if (node.speaks != nullptr) {
    for (const std::string& capability : node.speaks->capabilities) {
      if (const auto inputs = fleet::inputs_announced(capability)) return input_rows(*inputs, 0);
    }
  }
  if (is_micro(node)) return {Errc::not_found, fleet::micro_lacks("inputs")};
  return {Errc::not_found, "the node has not described its inputs"};
}

}  // namespace

http::Response list_inputs(const feature::Context& context, Queries& queries,
                           const http::Request& request) {
  const Result<std::optional<NodeId>> only = node_parameter(request);
  if (!only.ok()) return http::problem(only.error());
  const node::NodeReport report = context.node().report();
  const NodeId id = only->value_or(report.self);
  if (id == report.self && context.inputs) {
    const SqlResult own = input_rows(fleet::inputs_from(context.inputs()), report.now.utc);
    return {.body = query::format_json(own) + "\n"};
  }
  const auto found = std::ranges::find(report.nodes, id, &NodeStatus::node);
  if (found == report.nodes.end()) return http::problem({Errc::not_found, "no node has this id"});
  return queries.answer(
      [status = *found](query::Reader& reader) { return reported_inputs(reader, status); });
}

}  // namespace dunlin::api
