#include "gateway/rules/rule_endpoints.h"

#include <mutex>
#include <nlohmann/json.hpp>

#include "common/api/precondition.h"
#include "common/api/request_body.h"
#include "common/api/status/replaced_nodes.h"
#include "common/base/text/text.h"
#include "common/rules/condition.h"
#include "gateway/manage/plan_endpoints.h"
#include "gateway/rules/alerts.h"
#include "gateway/rules/saved_condition.h"

namespace dunlin::gateway {

namespace {

using api::Body;
using fleet::PlanWriter;
using nlohmann::json;

// Held from the check of a precondition to the write.
std::mutex rule_edits, silence_edits;

json describe_rule(const fleet::Plan::ScopedRule& row) {
  return {{"condition", row.rule.condition},
          {"scope", row.scope},
          {"notify", row.notify},
          {"switch", row.rule.output}};
}

Result<void> check_expected_rule(const api::Precondition& expected, const PlanWriter& plan,
                                 const std::string& name) {
  DUNLIN_ASSIGN(const auto present, fleet::find_rule(plan.tables, name));
  return expected.check(present ? describe_rule(*present) : json(), "the rule " + name);
}

http::Response get_rule(SharedTables& tables, const http::Request& request) {
  const std::string name = name_in_path(request);
  const auto rule = fleet::find_rule(tables, name);
  if (!rule.ok()) return http::problem(rule.error());
  if (!*rule) return http::problem(Error{Errc::not_found, "no rule is called " + name});
  return {.body =
              describe_rule(**rule).dump(-1, ' ', false, json::error_handler_t::replace) + "\n"};
}

Result<void> check_query_rule(query::Reader& reader, const fleet::Plan::ScopedRule& row) {
  if (!row.rule.output.empty())
    return {Errc::invalid_argument,
            "only gateways run formulas and queries, so this rule cannot switch an output"};
  const auto columns = rules::result_columns(reader, row.rule.condition);
  const auto names_device = [](const std::string& column) {
    return lower(column) == "device" || lower(column) == "node";
  };
  if (row.scope == "fleet" || !columns.ok() || std::ranges::any_of(*columns, names_device))
    return {};
  return {Errc::invalid_argument,
          "a scope selects rows by their column device, which this query or view lacks"};
}

Result<json> put_rule(const Context& context, const PlanWriter& plan,
                      const http::Request& request) {
  Body body(request);
  fleet::Plan::ScopedRule row{{name_in_path(request), body.get<std::string>("condition"),
                               body.get<std::string>("switch", "")},
                              body.scope(),
                              body.get<std::string>("notify", "")};
  const auto zone = body.get<std::string>("timezone", "");
  const api::Precondition expected(body);
  body.require(api::is_name_in_plan(row.rule.name),
               "a rule's name has 1 to 64 letters, digits, '_', '.' or '-'");
  DUNLIN_TRY(body.check());
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(context.log_path()));
  DUNLIN_ASSIGN(row.rule.condition, rules::condition_to_save(reader, row.rule.condition, zone));
  if (rules::is_query(row.rule.condition)) DUNLIN_TRY(check_query_rule(reader, row));
  const Result<rules::Condition> plain = rules::Condition::parse(row.rule.condition);
  if (plain.ok() && plain->has_limits() && !row.rule.output.empty())
    return {Errc::invalid_argument,
            "only gateways take limits from tables, so this rule cannot switch an output; write "
            "the limit into the condition"};
  if (!row.rule.output.empty())
    DUNLIN_TRY(check_supported(context, {row.scope}, "rules that switch an output"));
  const std::lock_guard lock(rule_edits);
  DUNLIN_TRY(check_expected_rule(expected, plan, row.rule.name));
  DUNLIN_ASSIGN(const auto before, plan.put_rule(row));
  return json{{"condition", row.rule.condition},
              {"replaced", before ? describe_rule(*before) : json()}};
}

Result<json> delete_rule(const PlanWriter& plan, const http::Request& request) {
  Body body(request);
  const std::lock_guard lock(rule_edits);
  DUNLIN_TRY(check_expected_rule(api::Precondition(body), plan, name_in_path(request)));
  DUNLIN_ASSIGN(const fleet::Plan::ScopedRule before, plan.remove_rule(name_in_path(request)));
  return json{{"removed", describe_rule(before)}};
}

// Reads the members that select the series of a silence or an acknowledgement.
rules::Silence selection_in(Body& body, const series::Replacements& devices) {
  using TagMap = std::map<std::string, std::string>;
  rules::Silence silence{.rule = body.get<std::string>("rule"),
                         .device = devices.present_name(body.get<std::string>("device", ""))};
  for (const auto& [key, value] : body.get<TagMap>("tags", TagMap())) {
    body.require(!key.empty() && !value.empty(), "a tag needs a name and a value");
    silence.tags.emplace_back(key, value);
  }
  return silence;
}

// Ends the silences in force that have the selection since a rename. Saves one that has only had it
// before a rename under its present tags. With `of_kind`, the selection is about to be saved, and
// replaces only its own kind. Returns how many have ended.
Result<std::size_t> end_renamed(Context& context, const PlanWriter& plan,
                                const rules::Silence& selection, bool of_kind) {
  if (selection.tags.empty()) return 0;
  DUNLIN_ASSIGN(const auto all, fleet::read_silences(context.config().database.data_dir));
  const series::Replacements devices = api::replacements_of(context.log_path());
  std::size_t ended = 0;
  std::vector<rules::Silence> displaced;
  for (const rules::Silence& each : all) {
    if (each.rule != selection.rule || each.device != selection.device ||
        (!each.acknowledges && each.until <= plan.now))
      continue;
    const Tags tags = context.find<Alerts>()->present_tags_of(each);
    if (tags == each.tags) continue;
    if (each.tags == selection.tags && of_kind && each.acknowledges == selection.acknowledges)
      displaced.emplace_back(each).tags = tags;
    if (tags != selection.tags || (of_kind && (each.acknowledges || selection.acknowledges)))
      continue;
    const Result<std::size_t> rows = plan.end_silences(each, devices.former_names(each.device));
    if (!rows.ok() && rows.error().code != Errc::not_found) return rows.error();
    ended += rows.value_or(0);
  }
  for (const rules::Silence& each : displaced)
    DUNLIN_TRY((PlanWriter{plan.tables, each.requested_by, plan.now}.put_silence(each)));
  return ended;
}

// Describes the silence in force that one with this selection would replace, or returns null.
Result<json> present_silence(Context& context, const rules::Silence& selection, UtcMicros now) {
  DUNLIN_ASSIGN(const auto all, fleet::read_silences(context.config().database.data_dir));
  json present;
  for (const rules::Silence& each : all) {
    if (!each.acknowledges && each.until > now && each.rule == selection.rule &&
        each.device == selection.device &&
        context.find<Alerts>()->present_tags_of(each) == selection.tags)
      present = {{"expires", each.until}, {"reason", each.reason}, {"by", each.requested_by}};
  }
  return present;
}

Result<json> post_silence(Context& context, const PlanWriter& plan, const http::Request& request) {
  Body body(request);
  rules::Silence silence = selection_in(body, api::replacements_of(context.log_path()));
  silence.acknowledges = request.path == "/v1/acknowledgements";
  silence.reason = body.get<std::string>("reason", "");
  body.require(silence.reason.size() <= 500, "a reason has at most 500 bytes");
  if (!silence.acknowledges) {
    silence.until = plan.now + body.seconds("seconds", 0, 366 * 24 * 3600).count();
    body.require(silence.until > plan.now, "say in \"seconds\" how long the silence lasts");
  }
  const api::Precondition expected(body);
  body.require(!silence.acknowledges || !expected.is_given(), "only a silence takes \"expected\"");
  DUNLIN_TRY(body.check());
  const std::lock_guard lock(silence_edits);
  if (expected.is_given()) {
    DUNLIN_ASSIGN(const json present, present_silence(context, silence, plan.now));
    DUNLIN_TRY(expected.check(present, "the silence"));
  }
  DUNLIN_TRY(end_renamed(context, plan, silence, true));
  DUNLIN_TRY(plan.put_silence(silence));
  return silence.acknowledges ? json::object() : json{{"expires", silence.until}};
}

Result<json> end_silences(Context& context, const PlanWriter& plan, const http::Request& request) {
  Body body(request);
  const series::Replacements devices = api::replacements_of(context.log_path());
  const rules::Silence selection = selection_in(body, devices);
  DUNLIN_TRY(body.check());
  DUNLIN_ASSIGN(const std::size_t renamed, end_renamed(context, plan, selection, false));
  const Result<std::size_t> ended =
      plan.end_silences(selection, devices.former_names(selection.device));
  if (!ended.ok() && (renamed == 0 || ended.error().code != Errc::not_found)) return ended.error();
  return json{{"ended", renamed + ended.value_or(0)}};
}

}  // namespace

void add_rule_endpoints(Context& context) {
  context.route("GET", "/v1/rules/*", Permission::read,
                std::bind_front(get_rule, std::ref(*context.tables())));
  add_plan_route(context, "PUT", "/v1/rules/*", std::bind_front(put_rule, std::cref(context)));
  add_plan_route(context, "DELETE", "/v1/rules/*", delete_rule);
  for (const char* const path : {"/v1/silences", "/v1/acknowledgements"})
    add_plan_route(context, "POST", path, std::bind_front(post_silence, std::ref(context)));
  add_plan_route(context, "POST", "/v1/silences/end",
                 std::bind_front(end_silences, std::ref(context)));
}

}  // namespace dunlin::gateway
