#include "gateway/manage/input_endpoints.h"

#include <mutex>

#include "common/api/precondition.h"
#include "common/api/request_body.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/json.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/input_settings.h"
#include "common/fleet/micro_devices.h"
#include "common/http/deferred.h"
#include "gateway/feature.h"
#include "gateway/manage/definition_json.h"
#include "gateway/manage/device_endpoints.h"
#include "gateway/manage/live_answers.h"

namespace dunlin::gateway {

namespace {

using config::Tree;
using nlohmann::ordered_json;
using Changes = SettingsWriter::Changes;

constexpr std::size_t kDefinitionBytesMax = 24 * 1024;

template <typename Json>
http::Response json_response(const Result<Json>& answer) {
  if (!answer.ok()) return plan_problem(answer.error());
  return {.body = answer->dump(-1, ' ', false, Json::error_handler_t::replace) + "\n"};
}

// Returns a response that waits for the returned function.
std::pair<http::Response, SystemCache::Reply> deferred_response() {
  const auto out = std::make_shared<http::Deferred>();
  const auto reply = [out](const Result<nlohmann::json>& answer) {
    if (!answer.ok()) return out->fail(http::problem(answer.error()));
    out->begin({});
    out->end(json_response(answer).body);
  };
  return {{.deferred = out}, reply};
}

// The definition in the members `input` and `toml` of a request.
struct Posted {
  std::optional<Tree> definition;  // nothing if the request has neither
  std::optional<std::string> syntax_error;
  std::string name;

  Changes changes() const {
    if (!definition) return {};
    return {{"input." + name, config::inline_toml(*definition)}};
  }
  Result<void> check() const {
    std::optional<inputs::KeyError> error;
    if (!inputs::is_input_name(name))
      error = {"name", "should have 1 to 64 letters, digits, '_' or '-'"};
    if (definition && config::inline_toml(*definition).size() > kDefinitionBytesMax)
      error = {"", "the input has more than 24 KiB; split it into several"};
    if (syntax_error) error = {"", *syntax_error};
    if (!error) return {};
    return Error{Errc::invalid_argument, error->text(), "", errors_payload({*error})};
  }
};

// Reads the last members of the body, and checks it.
Result<Posted> read_posted(api::Body& body, const http::Request& request) {
  Posted posted;
  const bool has_input = !body.take("input").is_null(), has_toml = body.has("toml");
  const auto toml = body.get<std::string>("toml", "");
  posted.name = body.get<std::string>("name", "");
  DUNLIN_TRY(body.check());
  if (!has_input && !has_toml) return posted;
  if (request.body.size() > 4 * kDefinitionBytesMax)
    return Error{Errc::too_large, "the input has more than 24 KiB; split it into several"};
  Tree definition;
  if (has_input) {
    // Parse the body again, because the order of columns and fields counts.
    DUNLIN_ASSIGN(definition, definition_from(parse_json<ordered_json>(request.body).at("input")));
  }
  Result<std::vector<Tree>> tables = config::parse_definitions(toml, "TOML");
  if (!tables.ok()) {
    posted.syntax_error = tables.error().context;
  } else if (tables->size() > 1) {
    posted.syntax_error = "the TOML has several [[input]] tables; add them one by one";
  } else {
    config::merge(definition, std::move(tables->front()));
  }
  if (posted.name.empty()) posted.name = config::name_of_table("input", definition);
  definition.erase("id");
  posted.definition = std::move(definition);
  return posted;
}

// The inputs of a node or a scope, and how far the node is with them.
struct Inventory {
  inputs::KnownDevice known;
  std::optional<fleet::Device> device = {};        // nothing for a gateway or a wider scope
  std::map<std::string, std::string> scopes = {};  // from which each of the settings comes
  std::optional<fleet::Settings> running = {};
  std::string why_pending = {};
  bool complete = true;
  std::multiset<std::string> beneath = {};  // the inputs of a node's files and of wider scopes

  std::optional<std::string> scope_of(const std::string& name) const {
    for (const char* const key : {"", ".type", ".preset"}) {
      if (const auto found = scopes.find("input." + name + key); found != scopes.end())
        return found->second;
    }
    return std::nullopt;
  }
  // Returns whether the node's own scope defines or removes this input.
  bool has_own(const std::string& name) const {
    const auto found = scopes.find("input." + name);
    return found != scopes.end() && found->second.starts_with("device:");
  }
  bool is_pending(const std::string& name) const {
    return running &&
           inputs::with_input({}, name, *running) != inputs::with_input({}, name, known.settings);
  }
  Result<void> check(const api::Precondition& expected, const std::string& name) const {
    nlohmann::json present;
    for (const auto& [each, definition] : inputs::definitions_of(known)) {
      if (each == name && present.is_null()) present = config::file_toml(definition);
    }
    return expected.check(present, "the input " + name);
  }
};

class InputEndpoints {
 public:
  InputEndpoints(const Context& context, Controller& controller, OwnInputs& own,
                 const SettingsWriter& writer, std::unique_ptr<Questions> questions)
      : context_(context),
        controller_(controller),
        own_(own),
        writer_(writer),
        questions_(std::move(questions)) {}

  http::Response system(const http::Request& request);
  Result<ordered_json> definitions(const http::Request& request);
  Result<ordered_json> check(const http::Request& request);
  Result<http::Response> test(const http::Request& request);
  Result<ordered_json> save(const http::Request& request);
  Result<ordered_json> remove(const http::Request& request);

 private:
  Result<fleet::Device> device_with(const NodeId& node);
  Result<Inventory> inventory_of(const std::string& scope);
  Result<ordered_json> write(const http::Request& request, const std::string& scope,
                             const Changes& changes);

  const Context& context_;
  Controller& controller_;
  OwnInputs& own_;
  const SettingsWriter& writer_;
  std::mutex edits_;  // held from the check of a precondition to the write
  SystemCache cache_;
  const std::unique_ptr<Questions> questions_;
};

// Returns a copy without the reports, which may be large.
fleet::Device brief(const fleet::Device& device) {
  return {.node = device.node,
          .name = device.name,
          .cell = device.cell,
          .version = device.version,
          .managed = device.managed,
          .up = device.up,
          .sleeps = device.sleeps,
          .has_budget = device.has_budget};
}

Result<fleet::Device> InputEndpoints::device_with(const NodeId& node) {
  std::optional<fleet::Device> found;
  const auto read = [&](const FleetView& view) {
    if (view.devices.contains(node)) found = brief(view.devices.at(node));
  };
  // Pages poll, so read the tables again only if the cached view lacks a connected device.
  DUNLIN_TRY(controller_.read_view(read));
  if (!found || !found->up) DUNLIN_TRY(controller_.read_devices(read));
  if (found) return *std::move(found);
  return Error{
      Errc::unsupported,
      "no device of the fleet has this id; another gateway answers only in its own console"};
}

Result<Inventory> InputEndpoints::inventory_of(const std::string& scope) {
  Inventory out;
  const auto read = [&](const FleetView& view) {
    for (const auto& [id, device] : view.devices) {
      if (!scope.starts_with("device:") || !device.is_in(scope)) continue;
      const fleet::Device::Heard* const heard = device.heard("settings");
      const bool refused = heard != nullptr &&
                           (heard->report.state == "refused" || heard->report.state == "reverted");
      out = {SettingsWriter::known_device(view, device),
             brief(device),
             view.plan.scopes_of_settings(device),
             fleet::settings_from(heard == nullptr ? "" : heard->report.data),
             refused ? heard->report.detail : why_waiting(view, device),
             device.configuration() != nullptr};
      for (const std::string& wider : device.scopes()) {
        for (const auto& [key, value] : view.plan.inputs_of(wider)) {
          const std::string name = config::split_key(key).at(1);
          const bool adds =
              key == "input." + name || key.ends_with(".type") || key.ends_with(".preset");
          if (adds && !wider.starts_with("device:") && !out.beneath.contains(name))
            out.beneath.insert(name);
        }
      }
      return;
    }
    out.known.settings = view.plan.inputs_of(scope);
    for (const auto& [key, value] : out.known.settings) out.scopes[key] = scope;
    if (scope != "device:" + writer_.self().to_string()) return;
    out.known = writer_.known_self(view);
    out.running.emplace();
  };
  DUNLIN_TRY(controller_.read_devices(read));
  std::multiset<std::string> of_files;
  for (const auto& [name, definition] : inputs::definitions_of({out.known.outline}))
    of_files.insert(name);
  for (const std::string& name : of_files) out.beneath.erase(name);
  out.beneath.merge(of_files);
  if (out.running && !out.device) {
    out.running = own_.running();
    out.why_pending = own_.refusal().empty() ? "the gateway is starting it" : own_.refusal();
  }
  return out;
}

http::Response InputEndpoints::system(const http::Request& request) {
  const Result<NodeId> node =
      NodeId::from_string(request.parameter("node").value_or(writer_.self().to_string()));
  if (!node.ok()) return http::problem(node.error());
  const bool with_log = request.operates && request.parameter("log") != "false";
  if (*node == writer_.self()) {
    Result<nlohmann::json> answer = system_json(own_.describe(with_log), utc_now());
    if (answer.ok() && !with_log) answer->erase("log");
    return json_response(answer);
  }
  const Result<fleet::Device> device = device_with(*node);
  if (!device.ok()) return http::problem(device.error());
  const auto [response, reply] = deferred_response();
  cache_.get(*questions_, *device, {with_log, request.operates}, reply);
  return response;
}

Result<ordered_json> InputEndpoints::definitions(const http::Request& request) {
  DUNLIN_ASSIGN(
      const Inventory inventory,
      inventory_of(request.parameter("scope").value_or("device:" + writer_.self().to_string())));
  if (!inventory.complete && (request.operates || !inventory.device->has_budget))
    (void)questions_->ask(*inventory.device, {fleet::Question::Kind::configuration}, {});
  ordered_json all = ordered_json::array();
  for (const auto& [name, definition] : inputs::definitions_of(inventory.known)) {
    const std::optional<std::string> scope = inventory.scope_of(name);
    all.push_back({{"name", name},
                   {"scope", scope ? ordered_json(*scope) : ordered_json()},
                   {"overrides", inventory.has_own(name) && inventory.beneath.contains(name)},
                   {"input", definition_json(definition)},
                   {"toml", config::file_toml(definition)},
                   {"pending", inventory.is_pending(name) ? ordered_json(inventory.why_pending)
                                                          : ordered_json()}});
  }
  ordered_json removed = ordered_json::array();
  for (const auto& [key, value] : inventory.known.settings) {
    const std::optional<std::string> name = config::defined_input(key);
    if (name && value == config::kRemoved && inventory.has_own(*name) &&
        inventory.beneath.contains(*name))
      removed.push_back(*name);
  }
  return ordered_json{{"complete", inventory.complete}, {"inputs", all}, {"removed", removed}};
}

Result<ordered_json> InputEndpoints::check(const http::Request& request) {
  api::Body body(request);
  const std::string scope = body.has("scope") ? body.scope() : "";
  DUNLIN_ASSIGN(Posted posted, read_posted(body, request));
  if (posted.name.empty()) posted.name = "input";
  if (!posted.definition) posted.definition.emplace();
  const Result<void> sound = posted.check();
  std::string errors = sound.ok() ? "" : sound.error().payload;
  if (sound.ok()) {
    DUNLIN_ASSIGN(const auto found, writer_.errors_of(scope, posted.changes()));
    errors = errors_payload(found);
  }
  ordered_json answer = parse_json<ordered_json>(errors);
  answer["input"] = definition_json(*posted.definition);
  answer["toml"] = config::file_toml(*posted.definition);
  return answer;
}

Result<http::Response> InputEndpoints::test(const http::Request& request) {
  api::Body body(request);
  const auto id = body.get<std::string>("node", writer_.self().to_string());
  const Duration wait = body.seconds("seconds", 10, fleet::kTestMax / std::chrono::seconds(1));
  DUNLIN_ASSIGN(const Posted posted, read_posted(body, request));
  DUNLIN_TRY(posted.check());
  DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(id));
  std::optional<fleet::Device> device;
  if (node != writer_.self()) {
    DUNLIN_ASSIGN(device, device_with(node));
    DUNLIN_TRY(questions_->check(*device));
  }
  DUNLIN_ASSIGN(const fleet::Settings all, writer_.preview(node, posted.changes()));
  const fleet::Settings settings = inputs::with_input({}, posted.name, all);
  telemetry::info("input_tested", {{"node", id}, {"input", posted.name}, {"by", request.user}});
  auto [response, reply] = deferred_response();
  const auto done = [send = reply](const Result<std::string>& answer) {
    send(answer.ok() ? test_json(*answer) : answer.error());
  };
  if (device) {
    DUNLIN_TRY(
        questions_->ask(*device, {fleet::Question::Kind::test, posted.name, settings, wait}, done));
  } else {
    own_.test(posted.name, settings, wait, done);
  }
  return response;
}

Result<ordered_json> InputEndpoints::write(const http::Request& request, const std::string& scope,
                                           const Changes& changes) {
  const fleet::PlanWriter plan{*context_.tables(), request.user, utc_now()};
  DUNLIN_ASSIGN(const auto warnings, writer_.save(plan, {scope}, changes, {}));
  return warnings.empty() ? ordered_json::object() : ordered_json{{"warnings", warnings}};
}

Result<ordered_json> InputEndpoints::save(const http::Request& request) {
  api::Body body(request);
  const std::string scope = body.scope();
  const api::Precondition expected(body);
  DUNLIN_ASSIGN(const Posted posted, read_posted(body, request));
  if (!posted.definition) return Error{Errc::invalid_argument, "give \"input\" or \"toml\""};
  DUNLIN_TRY(posted.check());
  const std::lock_guard lock(edits_);
  DUNLIN_ASSIGN(const Inventory inventory, inventory_of(scope));
  DUNLIN_TRY(inventory.check(expected, posted.name));
  if (inventory.device && is_micro(*inventory.device))
    return Error{Errc::invalid_argument, fleet::micro_lacks("inputs")};
  if (!request.administers) {
    std::string present;
    for (const auto& [name, definition] : inputs::definitions_of(inventory.known)) {
      if (name == posted.name) present = config::inline_toml(definition);
    }
    DUNLIN_TRY(fleet::check_for_operator("input." + posted.name,
                                         config::inline_toml(*posted.definition), present));
  }
  return write(request, scope, posted.changes());
}

Result<ordered_json> InputEndpoints::remove(const http::Request& request) {
  api::Body body(request);
  const std::string scope = body.scope();
  const auto name = body.get<std::string>("name");
  const api::Precondition expected(body);
  body.require(inputs::is_input_name(name), "no input can have this name");
  DUNLIN_TRY(body.check());
  const std::lock_guard lock(edits_);
  DUNLIN_ASSIGN(const Inventory inventory, inventory_of(scope));
  DUNLIN_TRY(inventory.check(expected, name));
  const auto all = inputs::definitions_of(inventory.known);
  const auto is_it = [&](const auto& each) { return each.first == name; };
  if (inventory.complete && std::ranges::none_of(all, is_it))
    return Error{Errc::not_found, "no input is called " + name + " here"};
  // An input that the files or a wider scope would bring back needs a setting that removes it. That
  // setting cannot choose among namesakes, so then only their common definition goes.
  const std::size_t beneath = inventory.beneath.count(name);
  const bool returns =
      !inventory.complete || beneath == 1 || (beneath > 1 && !inventory.has_own(name));
  return write(
      request, scope,
      {{"input." + name, returns ? std::optional<std::string>(config::kRemoved) : std::nullopt}});
}

}  // namespace

Result<void> add_input_endpoints(Context& context, Controller& controller, OwnInputs& own,
                                 const SettingsWriter& writer) {
  using Self = InputEndpoints;
  DUNLIN_ASSIGN(auto questions, Questions::start(context));
  Self* const self =
      &context.keep(std::make_unique<Self>(context, controller, own, writer, std::move(questions)));
  const auto add = [&](const char* method, const char* path, Permission needed, auto handle,
                       std::vector<std::string> parameters = {}) {
    const auto handler = [self, handle](const http::Request& request) {
      return json_response((self->*handle)(request));
    };
    context.route(method, path, needed, handler, std::move(parameters));
  };
  add("GET", "/v1/inputs/definitions", Permission::read, &Self::definitions, {"scope"});
  add("POST", "/v1/inputs/check", Permission::read, &Self::check);
  add("POST", "/v1/inputs", Permission::write, &Self::save);
  add("POST", "/v1/inputs/remove", Permission::write, &Self::remove);
  context.route("POST", "/v1/inputs/test", Permission::admin, [self](const http::Request& request) {
    Result<http::Response> response = self->test(request);
    return response.ok() ? *std::move(response) : http::problem(response.error());
  });
  context.route("GET", "/v1/system", Permission::read, std::bind_front(&Self::system, self),
                {"node", "log"});
  return {};
}

}  // namespace dunlin::gateway
