#include "gateway/manage/plan_endpoints.h"

#include <cmath>
#include <nlohmann/json.hpp>
#include <set>

#include "common/api/precondition.h"
#include "common/api/read/queries.h"
#include "common/api/request_body.h"
#include "common/api/status/replaced_nodes.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/field_metadata.h"
#include "common/fleet/input_settings.h"
#include "common/fleet/link_commands.h"
#include "common/fleet/micro_devices.h"
#include "common/inputs/settings/settings_check.h"
#include "common/query/query.h"
#include "common/series/corrections/replacements.h"
#include "common/series/device_labels.h"
#include "gateway/manage/controller.h"
#include "gateway/manage/customer_gains.h"
#include "gateway/renames/unfollowed.h"

namespace dunlin::gateway {

namespace {

using api::Body;
using api::Guard;
using api::is_name_in_plan;
using fleet::PlanWriter;
using nlohmann::json;

constexpr int kDaySeconds = 24 * 3600;

SettingsWriter::Consent consent_in(Body& body) {
  return {body.get<bool>("force", false), body.get<bool>("confirm", false)};
}

// Returns the values that the scopes have for the keys of `changes`, by scope and key.
Result<json> present_settings(SharedTables& tables, const std::vector<std::string>& scopes,
                              const PlanWriter::Changes& changes) {
  json present = json::object();
  for (const std::string& scope : scopes) {
    for (const auto& change : changes) {
      DUNLIN_ASSIGN(const auto value, fleet::find_setting(tables, scope, change.first));
      present[scope][change.first] = value ? json(*value) : json();
    }
  }
  return present;
}

Result<json> post_settings(const Context& context, const SettingsWriter& writer,
                           const PlanWriter& plan, const http::Request& request) {
  Body body(request);
  const std::vector<std::string> scopes = body.scopes();
  const json settings = body.take("settings");
  const SettingsWriter::Consent consent = consent_in(body);
  const api::Precondition expected(body);
  body.require(settings.is_object() && !settings.empty(),
               "name a setting, such as input.host.interval");
  DUNLIN_TRY(body.check());
  PlanWriter::Changes changes;
  for (const auto& [key, value] : settings.items()) {
    changes[key] = std::nullopt;
    if (value.is_null()) continue;
    DUNLIN_TRY(fleet::check_setting_key(key));
    if (!value.is_string() || (key + value.get<std::string>()).find('\n') != std::string::npos)
      return {Errc::invalid_argument, "the value of " + key + " must be one line of text, or null"};
    changes[key] = value.get<std::string>();
  }
  for (const auto& [key, value] : changes) {
    if (!request.administers) DUNLIN_TRY(fleet::check_for_operator(key, value.value_or(""), ""));
  }
  if (std::ranges::any_of(changes, [](const auto& each) { return each.second.has_value(); }))
    DUNLIN_TRY(check_supported(context, scopes, "settings"));
  static std::mutex mutex;  // no other request may write between the check and the write
  const std::lock_guard lock(mutex);
  if (expected.is_given()) {
    DUNLIN_ASSIGN(const json present, present_settings(plan.tables, scopes, changes));
    DUNLIN_TRY(expected.check(present, "the setting"));
  }
  DUNLIN_ASSIGN(const auto warnings, writer.save(plan, scopes, changes, consent));
  return warnings.empty() ? json::object() : json{{"warnings", warnings}};
}

Result<json> post_labels(const Context& context, Guard& guard, const SettingsWriter& writer,
                         const PlanWriter& plan, const http::Request& request) {
  constexpr std::size_t kLabelsMax = 32;
  Body body(request);
  const auto nodes = body.get<std::set<std::string>>("nodes");
  const auto wanted = body.get<std::map<std::string, bool>>("labels");
  const SettingsWriter::Consent consent = consent_in(body);
  body.require(!nodes.empty(), "name a device");
  body.require(!wanted.empty() && wanted.size() <= kLabelsMax, "name 1 to 32 labels");
  for (const auto& [name, attached] : wanted)
    body.require(!attached || is_name_in_plan(name),
                 "a label has 1 to 64 letters, digits, '_', '.' or '-'");
  DUNLIN_TRY(body.check());
  DUNLIN_ASSIGN(const auto replacements, series::Replacements::beside(context.log_path()));
  std::set<std::string> known;
  for (const replication::NodeStatus& each : context.node().gaps_report().nodes) {
    if (each.role == Role::agent) known.insert(each.node.to_string());
    if (each.revoked || !each.is_device()) continue;
    const std::string id = each.node.to_string();
    for (const std::string& name : {replacements.name_of(id, each.name), id}) {
      if (wanted.contains(name) && wanted.at(name))
        return {Errc::invalid_argument,
                name +
                    " is a device, so it cannot be a label; join several devices with commas, "
                    "as in `dunlin label add a,b,c south`"};
    }
  }
  DUNLIN_ASSIGN(const auto rows, fleet::read_labels(context.config().database.data_dir));
  auto present = fleet::labels_by_node(rows, replacements.successors);
  std::vector<fleet::Label> changed;
  for (const std::string& id : nodes) {
    if (!known.contains(id)) return {Errc::not_found, "no device has the id " + foreign_text(id)};
    for (const auto& [name, attached] : wanted) {
      if (present[replacements.present(id)][name].attached != attached)
        changed.push_back({id, name, attached});
    }
  }
  json answer{{"changed", changed.size()}};
  if (changed.empty()) return answer;
  const auto warnings = writer.check_labels(changed, consent);
  if (!warnings.ok() && warnings.error().reason != inputs::kNeedsConfirmation)
    return warnings.error();
  if (!consent.confirm) {
    DUNLIN_ASSIGN(const std::string gains, gains_by_labels(context, guard, changed));
    // One confirmation answers both questions, so the user must see both.
    if (!gains.empty())
      return Error{Errc::invalid_argument,
                   gains + (warnings.ok() ? "" : ". Also, " + warnings.error().context),
                   inputs::kNeedsConfirmation};
  }
  if (!warnings.ok()) return warnings.error();
  if (!warnings->empty()) answer["warnings"] = *warnings;
  DUNLIN_TRY(plan.put_labels(changed));
  return answer;
}

// Changes the members of `row` that the body has. Null clears a member.
void change_metadata(Body& body, series::Metadata::Row& row) {
  const auto change = [&body](const char* name, auto& member, auto parse, const char* advice) {
    if (!body.has(name)) return;
    const json value = body.take(name);
    member = parse(value);
    body.require(member.has_value() || value.is_null(), advice);
  };
  const auto line = [](const json& value) -> std::optional<std::string> {
    if (!value.is_string() || !is_label_text(value.get<std::string>())) return std::nullopt;
    return value.get<std::string>();
  };
  const auto kind = [&line](const json& value) -> std::optional<FieldKind> {
    const Result<FieldKind> named = field_kind_from(line(value).value_or(""));
    if (!named.ok() || *named == FieldKind::unknown) return std::nullopt;
    return *named;
  };
  const auto states = [](const json& value) {
    const bool flat = std::all_of(value.begin(), value.end(), std::mem_fn(&json::is_string));
    return series::states_from_json(flat ? value.dump() : "");
  };
  const auto retired = [](const json& value) -> std::optional<std::vector<StateName>> {
    if (!value.is_boolean()) return std::nullopt;
    return series::Metadata::states_for(value.get<bool>());
  };
  const auto position = [](const json& value) -> std::optional<std::int64_t> {
    if (!value.is_number_unsigned() || value.get<std::uint64_t>() > 10'000) return std::nullopt;
    return value.get<std::int64_t>();
  };
  change("label", row.label, line, "a label is one line of at most 64 bytes");
  change("room", row.unit, line, "a room is one line of at most 64 bytes");
  change("retired", row.states, retired, "retired is true, false or null");
  change("unit", row.unit, line, "a unit is one line of at most 64 bytes");
  change("kind", row.kind, kind, "kind is measurement, counter, amount, direction or state");
  change("states", row.states, states, "states maps at most 16 values to names of 1 to 32 bytes");
  change("position", row.position, position, "position is a whole number from 0 to 10000");
}

// Returns those members of a row that the body is going to change.
json present_metadata(const Body& body, const series::Metadata::Row& row) {
  using series::Metadata;
  const auto or_null = [](const auto& member) { return member ? json(*member) : json(); };
  const json all{{"label", or_null(row.label)},
                 {"room", or_null(row.unit)},
                 {"retired", row.states ? json(Metadata::is_retired(*row.states)) : json()},
                 {"unit", or_null(row.unit)},
                 {"kind", row.kind ? json(std::string(to_string(*row.kind))) : json()},
                 {"states", row.states ? parse_json(series::states_json(*row.states)) : json()},
                 {"position", or_null(row.position)}};
  json present = json::object();
  for (auto each = all.begin(); each != all.end(); ++each) {
    if (body.has(each.key())) present[each.key()] = *each;
  }
  return present;
}

Result<json> post_metadata(const Context& context, const PlanWriter& plan,
                           const http::Request& request) {
  using TagMap = std::map<std::string, std::string>;
  Body body(request);
  series::Metadata::Key key{body.get<std::string>("stream"), body.get<std::string>("field", ""),
                            body.get<std::string>("device", "")};
  for (const auto& [name, value] : body.get<TagMap>("tags", TagMap())) {
    body.require(!name.empty(), "a tag needs a name");
    key.tags.emplace_back(name, value);
  }
  body.require(!key.stream.empty(), "name a stream");
  body.require((key.stream + key.field + key.device + tags_json(key.tags)).size() <= 2000,
               "the names and tags have more than 2000 bytes");
  body.require(!key.field.empty() || !(body.has("unit") || body.has("kind") || body.has("states")),
               "only a field has a unit, a kind or states");
  body.require(key.field.empty() || !(body.has("room") || body.has("retired")),
               "only a sensor has a room or is retired; leave out the field");
  key.device = api::replacements_of(context.log_path()).present_name(key.device);
  static std::mutex mutex;  // two requests may change different members of one row
  const std::lock_guard lock(mutex);
  DUNLIN_ASSIGN(const series::Metadata present, series::Metadata::beside(context.log_path()));
  const bool exists = present.rows().contains(key);
  series::Metadata::Row row = exists ? present.rows().at(key) : series::Metadata::Row();
  const api::Precondition expected(body);
  const json before = present_metadata(body, row);
  change_metadata(body, row);
  body.require(exists || present.rows().size() < series::Metadata::kRowsMax,
               "fleet_metadata is full");
  DUNLIN_TRY(body.check());
  DUNLIN_TRY(expected.check(before, key.field.empty() ? "the sensor" : "the field " + key.field));
  DUNLIN_TRY(plan.put_metadata(present, key, row));
  return json::object();
}

Result<json> post_command(const Context& context, const PlanWriter& plan,
                          const http::Request& request) {
  Body body(request);
  const std::vector<std::string> scopes = body.scopes();
  const fleet::Command command{
      new_id(plan.now), body.get<std::string>("name"), body.get<std::string>("argument", ""),
      plan.user, plan.now + body.seconds("expires_seconds", 3600, 3650 * kDaySeconds).count()};
  body.require(!command.name.empty(), "name a command");
  DUNLIN_TRY(body.check());
  DUNLIN_TRY(fleet::check_command_argument(command.name, command.argument));
  DUNLIN_TRY(check_supported(context, scopes, "commands"));
  DUNLIN_TRY(plan.add_command(scopes, command));
  return json{{"id", command.id}};
}

Result<json> post_rollout(const Context& context, const PlanWriter& plan,
                          const http::Request& request) {
  Body body(request);
  const bool dry_run = body.get<bool>("dry_run", false);
  const fleet::Plan::Rollout rollout{{new_id(plan.now), body.get<std::string>("manifest", ""),
                                      body.seconds("healthy_for_seconds", 120, 7 * kDaySeconds),
                                      body.seconds("rollback_after_seconds", 600, 7 * kDaySeconds)},
                                     body.scope(),
                                     body.get<std::string>("class", ""),
                                     body.get<std::string>("version", ""),
                                     body.number("first_percent", 5, 100),
                                     body.number("failures_percent", 10, 100)};
  body.require(rollout.update.rollback_after > rollout.update.healthy_for,
               "rollback_after_seconds must exceed healthy_for_seconds by the time of a boot");
  for (const auto& [target, hex] : rollout.releases()) {
    const Result<Bytes> hash = from_hex(hex);
    body.require(dry_run || (hash.ok() && hash->size() == sizeof(Hash)),
                 "manifest must list each release as TARGET=HASH, with its manifest's SHA-256");
  }
  DUNLIN_TRY(body.check());
  DUNLIN_TRY(check_supported(context, {rollout.scope}, "updates"));
  DUNLIN_TRY(plan.add_rollout(rollout, dry_run));
  if (!dry_run) return json{{"id", rollout.update.rollout}};
  json answer{{"skipped", json::array()}};
  DUNLIN_TRY(context.find<Controller>()->read_devices([&](const FleetView& view) {
    for (const auto& [node, device] : view.devices) {
      if (!rollout.applies_to(device)) continue;
      const Result<fleet::Update> update = rollout.update_for(device);
      if (!update.ok())
        answer["skipped"].push_back({{"device", device.name}, {"why", update.error().context}});
    }
  }));
  return answer;
}

Result<json> stop_rollout(const PlanWriter& plan, const http::Request& request) {
  Body body(request);
  const auto id = body.get<std::string>("id");
  DUNLIN_TRY(body.check());
  DUNLIN_TRY(plan.stop_rollout(id));
  return json::object();
}

Result<json> pause_rollout(const PlanWriter& plan, const http::Request& request) {
  Body body(request);
  const auto id = body.get<std::string>("id");
  DUNLIN_TRY(body.check());
  DUNLIN_TRY(plan.pause_rollout(id, request.path == "/v1/rollouts/pause"));
  return json::object();
}

Result<json> put_replacement(const Context& context, Guard& guard, const PlanWriter& plan,
                             const http::Request& request) {
  Body body(request);
  const auto successor = body.get<std::string>("new_node");
  const auto name = body.get<std::string>("name");
  const bool confirmed = body.get<bool>("confirm", false);
  DUNLIN_TRY(body.check());
  DUNLIN_ASSIGN(const NodeId old_node, NodeId::from_string(name_in_path(request)));
  DUNLIN_ASSIGN(const NodeId new_node, NodeId::from_string(successor));
  if (old_node == new_node) return {Errc::invalid_argument, "a board cannot replace itself"};
  if (!confirmed) {
    DUNLIN_ASSIGN(const std::string gains,
                  gains_by_replacement(context, guard, old_node, new_node));
    if (!gains.empty()) return Error{Errc::invalid_argument, gains, inputs::kNeedsConfirmation};
  }
  DUNLIN_TRY(plan.replace_board(old_node, new_node, name));
  return json::object();
}

Result<json> delete_replacement(const PlanWriter& plan, const http::Request& request) {
  DUNLIN_ASSIGN(const NodeId board, NodeId::from_string(name_in_path(request)));
  DUNLIN_ASSIGN(const std::string old_node, plan.undo_replacement(board));
  return json{{"old_node", old_node}};
}

// Returns one text for the names that people take for the same, as the authority compares them.
std::string folded_name(const std::string& name) {
  std::string text = lower(name);
  std::ranges::replace_if(text, [](char c) { return c == '_' || c == '.' || c == ' '; }, '-');
  return text;
}

// Checks a name that the node `id` has never had.
Result<void> check_new_name(const Context& context, const node::NodeReport& report,
                            const series::Replacements& devices, const std::string& id,
                            const std::string& name) {
  if (!is_name_in_plan(name) || std::isalnum(static_cast<unsigned char>(name[0])) == 0)
    return {
        Errc::invalid_argument,
        "a name has 1 to 64 letters, digits, '_', '.' or '-', and begins with a letter or digit"};
  const std::string folded = folded_name(name);
  if (NodeId::from_string(folded).ok() || folded == "operator" || folded == "broker")
    return {Errc::invalid_argument, "the name " + name + " is reserved; choose another one"};
  const auto taken_by = [&](const std::string& other) {
    return Error{Errc::exists,
                 "the name " + name + " belongs to the device " + other + "; choose another one",
                 "name_taken"};
  };
  for (const auto& [had, owner] : devices.owners) {
    if (owner != id && folded_name(had) == folded) return taken_by(devices.present_name(had));
  }
  for (const replication::NodeStatus& each : report.nodes) {
    const std::string other = devices.present(each.node.to_string()),
                      shown = devices.name_of(other, each.name);
    // The authority still knows a board by the name in its certificate.
    const bool certified = each.certified_until != 0 && folded_name(each.name) == folded;
    if (other != id && (certified || folded_name(shown) == folded)) return taken_by(shown);
  }
  DUNLIN_ASSIGN(const auto rows, fleet::read_labels(context.config().database.data_dir));
  for (const auto& [node, labels] : fleet::labels_by_node(rows, devices.successors)) {
    if (labels.contains(name) && labels.at(name).attached)
      return {Errc::exists, name + " is a label, so it cannot be the name of a device"};
  }
  return {};
}

// Gives a device its own copy of what people have said about a name that it has shared.
Result<void> copy_metadata(const Context& context, const PlanWriter& plan, const std::string& from,
                           const std::string& to) {
  DUNLIN_ASSIGN(const series::Metadata present, series::Metadata::beside(context.log_path()));
  for (const auto& [key, row] : present.rows()) {
    if (key.device != from) continue;
    series::Metadata::Key copy = key;
    copy.device = to;
    DUNLIN_TRY(plan.put_metadata(present, copy, row));
  }
  return {};
}

Result<json> post_name(const Context& context, const PlanWriter& plan,
                       const http::Request& request) {
  Body body(request);
  const auto given = body.get<std::string>("node"), name = body.get<std::string>("name");
  const bool confirm = body.get<bool>("confirm", false);
  DUNLIN_TRY(body.check());
  DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(given));
  const std::string id = node.to_string();
  static std::mutex mutex;  // two requests must not both find a name free
  const std::lock_guard lock(mutex);
  const node::NodeReport report = context.node().gaps_report();
  DUNLIN_ASSIGN(const auto devices, series::Replacements::beside(context.log_path()));
  const auto device = std::ranges::find(report.nodes, node, &replication::NodeStatus::node);
  if (device == report.nodes.end() || device->authority)
    return {Errc::not_found, "no device has the id " + id};
  if (devices.present(id) != id)
    return {Errc::invalid_argument, "this board was replaced; rename its successor"};
  const std::string former = devices.name_of(id, device->name);
  const json answer{{"name", name}, {"former", former}};
  if (name == former) return answer;
  if (!devices.owners.contains(name) || devices.owners.at(name) != id)
    DUNLIN_TRY(check_new_name(context, report, devices, id, name));
  if (!confirm) {
    DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(context.log_path()));
    DUNLIN_ASSIGN(Unfollowed unfollowed,
                  unfollowed_by(reader, {former, name, devices.former_names(former)}));
    for (const ResentAlert& each : context.find<ResentAlerts>()->list()) {
      if (each.node == id) unfollowed.rules.insert(each.rule);
    }
    DUNLIN_TRY(unfollowed.require_none());
  }
  // A name that two devices share stays with the other one.
  const bool shared = std::ranges::any_of(report.nodes, [&](const replication::NodeStatus& each) {
    return each.node != node && !each.revoked &&
           devices.name_of(each.node.to_string(), each.name) == former;
  });
  // Only the node's own name is in no table yet.
  std::vector<std::string> names{name};
  if (!shared && !former.empty() && !devices.names.contains(id))
    names.insert(names.begin(), former);
  DUNLIN_TRY(plan.rename(node, names));
  if (shared) DUNLIN_TRY(copy_metadata(context, plan, former, name));
  return answer;
}

http::Response respond_to_write(const Result<json>& answer) {
  if (answer.ok())
    return {.body = answer->dump(-1, ' ', false, json::error_handler_t::replace) + "\n"};
  return plan_problem(answer.error());
}

}  // namespace

std::string name_in_path(const http::Request& request) {
  return request.path.substr(request.path.find('/', std::string_view("/v1/").size()) + 1);
}

Result<void> check_supported(const Context& context, const std::vector<std::string>& scopes,
                             const std::string& wanted) {
  if (scopes.empty() || !scopes.front().starts_with("device:")) return {};
  const std::set<std::string> named(scopes.begin(), scopes.end());
  std::set<std::string> micro;
  const node::NodeReport report = api::in_service(context.node().gaps_report(), context.log_path());
  for (const replication::NodeStatus& each : report.nodes) {
    for (const std::string& scope : {"device:" + each.name, "device:" + each.node.to_string()}) {
      if (each.revoked || !named.contains(scope)) continue;
      if (!is_micro(each)) return {};
      micro.insert(scope);
    }
  }
  if (micro != named) return {};
  return {Errc::invalid_argument, fleet::micro_lacks(wanted)};
}

void add_plan_route(Context& context, const char* method, const char* path, ChangePlan change,
                    Permission needed) {
  const auto handler = [&tables = *context.tables(), &queries = api_of(context).queries(),
                        handle = std::move(change)](const http::Request& request) {
    return queries.write([&] {
      return respond_to_write(handle(PlanWriter{tables, request.user, utc_now()}, request));
    });
  };
  context.route(method, path, needed, handler);
}

void add_plan_endpoints(Context& context, const SettingsWriter& settings) {
  const auto with_context = [&context](auto change, auto... more) {
    return std::bind_front(change, std::cref(context), more...);
  };
  add_plan_route(context, "POST", "/v1/settings", with_context(post_settings, std::cref(settings)));
  add_plan_route(context, "POST", "/v1/labels",
                 with_context(post_labels, std::ref(api_of(context).guard()), std::cref(settings)));
  add_plan_route(context, "POST", "/v1/metadata", with_context(post_metadata));
  add_plan_route(context, "POST", "/v1/commands", with_context(post_command));
  add_plan_route(context, "POST", "/v1/rollouts", with_context(post_rollout));
  add_plan_route(context, "POST", "/v1/rollouts/pause", pause_rollout);
  add_plan_route(context, "POST", "/v1/rollouts/resume", pause_rollout);
  add_plan_route(context, "POST", "/v1/rollouts/stop", stop_rollout);
  add_plan_route(context, "POST", "/v1/names", with_context(post_name), Permission::admin);
  add_plan_route(context, "PUT", "/v1/replacements/*",
                 with_context(put_replacement, std::ref(api_of(context).guard())),
                 Permission::admin);
  add_plan_route(context, "DELETE", "/v1/replacements/*", delete_replacement, Permission::admin);
  const auto reads = [&context](const char* path, auto list) {
    const auto handler = [&tables = *context.tables(), &queries = api_of(context).queries(),
                          list](const http::Request& request) {
      return queries.answer([&tables, list, id = request.parameter("id").value_or("")](
                                query::Reader&) { return list(tables, id); });
    };
    context.route("GET", path, Permission::read, handler, {"id"});
  };
  reads("/v1/commands", fleet::list_commands);
  reads("/v1/outputs", fleet::list_outputs);
}

}  // namespace dunlin::gateway
