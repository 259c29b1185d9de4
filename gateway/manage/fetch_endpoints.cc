#include "gateway/manage/fetch_endpoints.h"

#include "common/api/read/queries.h"
#include "common/api/request_body.h"
#include "common/api/status/node_state.h"
#include "common/base/text/text.h"
#include "common/base/time/time_parser.h"
#include "common/fleet/fleet_tables.h"
#include "common/fleet/link_commands.h"
#include "common/fleet/micro_devices.h"
#include "common/series/rollups/withheld.h"

namespace dunlin::gateway {

namespace {

using nlohmann::json;

struct FetchQuestion {
  NodeId node;
  UtcMicros from = 0, to = 0;  // `to` is not part of the range
  bool orders = false, exceed_budget = false;
  std::string user = {};
};

Result<FetchQuestion> fetch_question_of(const http::Request& request) {
  FetchQuestion question{.node = {}, .orders = request.method == "POST", .user = request.user};
  std::string node = request.parameter("node").value_or("");
  if (question.orders) {
    api::Body body(request);
    node = body.get<std::string>("node");
    question.from = body.get<UtcMicros>("from");
    question.to = body.get<UtcMicros>("to");
    question.exceed_budget = body.get<bool>("exceed_budget", false);
    DUNLIN_TRY(body.check());
  } else {
    DUNLIN_ASSIGN(question.from, parse_time_argument(request.parameter("from").value_or("")));
    DUNLIN_ASSIGN(question.to, parse_time_argument(request.parameter("to").value_or("")));
  }
  const Result<NodeId> id = NodeId::from_string(node);
  if (!id.ok()) return {Errc::invalid_argument, "node must be the id of a device"};
  if (question.from >= question.to) return {Errc::invalid_argument, "from must be earlier than to"};
  question.node = *id;
  return question;
}

// Compares the cost with what the device has last reported.
json describe_fetch(const series::FetchEstimate& estimate, const replication::NodeStatus& device,
                    UtcMicros now) {
  std::uint64_t entries = 0;
  for (const auto& [epoch, wanted] : estimate.wanted) entries += wanted.count();
  const bool limited = device.link && device.link->budget_bytes > 0 && !device.link->free;
  const bool asleep = device.state == replication::PeerState::asleep;
  return {{"bytes", estimate.bytes},
          {"entries", entries},
          {"present_entries", estimate.present_entries},
          {"reduced_entries", estimate.reduced_entries},
          {"spare_bytes", limited ? json(device.link->spare_bytes) : json()},
          {"exceeds_budget", limited && estimate.bytes > device.link->spare_bytes},
          {"state", api::name_of(device.state)},
          {"contact_by_us",
           asleep ? json(std::max(now, device.last_seen + device.silence_max.count())) : json()}};
}

Result<std::string> order_fetch(const Context& context, const FetchQuestion& question,
                                const series::FetchEstimate& estimate, Duration silence_max) {
  if (estimate.wanted.empty())
    return {Errc::not_found, "the device has no withheld readings in this time that are not here"};
  std::size_t ranges = 0;
  for (const auto& [epoch, wanted] : estimate.wanted) ranges += wanted.intervals().size();
  if (ranges > fleet::kFetchRangesMax)
    return {Errc::invalid_argument, "the readings are in too many pieces; fetch a shorter time"};
  const fleet::PlanWriter plan{*context.tables(), question.user, utc_now()};
  const fleet::Command command{
      new_id(plan.now), "fetch",
      fleet::fetch_argument({estimate.wanted, estimate.bytes, question.exceed_budget}), plan.user,
      plan.now + kUtcDay + silence_max.count()};
  DUNLIN_TRY(plan.add_command({"device:" + question.node.to_string()}, command));
  return command.id;
}

Result<json> answer_fetch(const Context& context, const FetchQuestion& question,
                          query::Reader& reader) {
  const node::NodeReport report = context.node().report();
  const auto device =
      std::ranges::find(report.nodes, question.node, &replication::NodeStatus::node);
  if (device == report.nodes.end() || device->revoked)
    return {Errc::not_found, "this node knows no such device"};
  if (is_micro(*device))
    return {Errc::invalid_argument, fleet::micro_lacks("fetching; it withholds no readings")};
  series::FetchEstimate estimate;
  DUNLIN_TRY(reader.show_originals(false));
  DUNLIN_TRY(reader.scan(query::QueryLimits().time_max, [&](auto& samples) -> Result<void> {
    DUNLIN_ASSIGN(estimate,
                  series::estimate_fetch(samples, question.node, question.from, question.to - 1));
    return {};
  }));
  json answer = describe_fetch(estimate, *device, report.now.utc);
  if (!question.orders) return answer;
  if (answer["exceeds_budget"] == true && !question.exceed_budget)
    return Error{Errc::invalid_argument,
                 "the readings cost about " + count_of(estimate.bytes, "byte") +
                     ", but the budget can spare " + answer["spare_bytes"].dump() +
                     "; consent with exceed_budget",
                 "over_budget"};
  DUNLIN_ASSIGN(answer["id"], order_fetch(context, question, estimate, device->silence_max));
  return answer;
}

}  // namespace

void add_fetch_endpoints(Context& context) {
  const auto fetch = [&context,
                      &queries = api_of(context).queries()](const http::Request& request) {
    const Result<FetchQuestion> question = fetch_question_of(request);
    if (!question.ok()) return http::problem(question.error());
    return queries.submit(api::QueryPool::Kind::other,
                          [&context, asked = *question](query::Reader& reader, http::Deferred& out,
                                                        const std::stop_token&) {
                            const Result<json> answer = answer_fetch(context, asked, reader);
                            if (!answer.ok()) return out.fail(plan_problem(answer.error()));
                            out.begin({});
                            out.end(answer->dump() + "\n");
                          });
  };
  context.route("GET", "/v1/fetch", Permission::read, fetch, {"node", "from", "to"});
  context.route("POST", "/v1/fetch", Permission::write, fetch);
}

}  // namespace dunlin::gateway
