#include "cli/client/target.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "common/base/config/nearest.h"
#include "common/base/data_files.h"
#include "common/base/net/host_port.h"
#include "common/base/os/files.h"
#include "common/base/os/private_paths.h"
#include "common/base/text/json.h"
#include "common/client/remote_node.h"
#include "common/daemon/node_config.h"
#include "common/http/json_text.h"
#include "common/node/local_socket.h"
#include "common/security/private_file.h"

namespace dunlin::cli {

namespace {

constexpr std::string_view kStateFolder = "/var/lib/";
constexpr const char* kUsualGateway = "http://127.0.0.1:7380";

bool may_exist(const std::string& path) {
  return ::access(path.c_str(), F_OK) == 0 || errno == EACCES;
}

Result<std::vector<Target>> at_url(const std::string& given) {
  DUNLIN_ASSIGN(const std::string url, checked_url(given));
  Target target{url, environment_variable("DUNLIN_CREDENTIALS")};
  DUNLIN_ASSIGN(const Contexts contexts, Contexts::load());
  // A login has its address as its name.
  const auto login = contexts.all.find(url);
  if (login != contexts.all.end() && target.credentials.empty() && !login->second.session.empty())
    return std::vector{login->second};
  for (const auto& [name, stored] : contexts.all) {
    if (stored.url == url && target.credentials.empty()) target.credentials = stored.credentials;
  }
  return std::vector{target};
}

bool is_listening(const std::string& url) {
  Result<client::RemoteNode> node =
      client::RemoteNode::open({.url = url, .deadline = steady_now() + std::chrono::seconds(2)});
  client::Answer answer;
  const Result<void> sent = node.ok() ? node->send({"GET", "/ping"}, answer, {}) : node.error();
  return sent.ok() || sent.error().reason != client::kNotRunning;
}

Result<std::vector<Target>> on_this_machine(std::optional<Role> only) {
  std::vector<Role> roles{Role::gateway, Role::agent};
  if (only == Role::agent) roles = {Role::agent, Role::gateway};
  if (only == Role::gateway) roles = {Role::gateway};
  std::vector<Target> found;
  for (const bool installed : {false, true}) {
    for (const Role role : roles) {
      const std::string config = daemon::default_config_paths(role)[installed];
      if (!installed && ::access(config.c_str(), F_OK) != 0) continue;
      DUNLIN_TRY(daemon::check_found_file(config));
      const std::string usual =
          std::string(kStateFolder) + (role == Role::agent ? "dunlin-agent" : "dunlin-gateway");
      const Result<std::string> data_dir = daemon::data_dir_of(config);
      if (data_dir.ok()) {
        found.push_back({.data_dir = *data_dir, .config = config});
      } else if (installed && may_exist(usual)) {
        found.push_back({.data_dir = usual, .config = may_exist(config) ? config : ""});
      } else if (::access(config.c_str(), R_OK) == 0) {
        return data_dir.error();
      } else if (const std::string own = daemon::default_gateway_data_dir();
                 installed && role == Role::gateway && may_exist(own)) {
        found.push_back({.data_dir = own});
      }
    }
    if (!found.empty()) break;
  }
  // Prefer nodes that have a data directory, because a package installs a configuration even if the
  // user never starts the program.
  std::stable_partition(found.begin(), found.end(),
                        [](const Target& each) { return may_exist(each.data_dir); });
  if (only == Role::gateway && (found.empty() || !may_exist(found.front().data_dir))) {
    // An agent says where its gateway is. But a gateway in a container beside it comes first.
    const Result<std::vector<Target>> agent = on_this_machine(Role::agent);
    if (agent.ok() && may_exist(agent->front().data_dir) && !is_listening(kUsualGateway))
      return agent;
  }
  if (!found.empty()) return found;
  if (only != Role::agent) return at_url(kUsualGateway);
  return {Errc::not_found,
          "this command needs an agent or a gateway on this machine, but finds none; start "
          "`dunlin-gateway`, or name a configuration with --config"};
}

std::filesystem::path contexts_file() {
  const char *const config = std::getenv("XDG_CONFIG_HOME"), *const home = std::getenv("HOME");
  if (config != nullptr && *config != 0) return std::string(config) + "/dunlin/contexts.json";
  return std::string(home != nullptr ? home : "") + "/.config/dunlin/contexts.json";
}

}  // namespace

bool Target::has_files() const {
  const auto is_closed = [](const std::string& path, int wanted) {
    return ::access(path.c_str(), wanted) != 0 && errno == EACCES;
  };
  return url.empty() && !is_closed(data_dir, R_OK | X_OK) &&
         !is_closed(log_file_in(data_dir), R_OK);
}

std::string Target::socket() const {
  const std::string name = std::string("/") + kCommandSocket;
  const bool service = !has_files() && data_dir.starts_with(kStateFolder) &&
                       ::access((data_dir + name).c_str(), F_OK) != 0;
  return (service ? "/run/" + data_dir.substr(kStateFolder.size()) : data_dir) + name;
}

std::string Target::describe() const {
  return !url.empty() ? url : config.empty() ? "the node in " + data_dir : "the node of " + config;
}

Result<std::string> find_fleet_folder(const std::string& named) {
  if (!named.empty()) {
    // The folder of `dunlin server --dir` contains the fleet's.
    const bool of_server =
        !may_exist(named + "/authority.crt") && may_exist(named + "/authority/authority.crt");
    return of_server ? named + "/authority" : named;
  }
  const std::string here = "fleet", of_service = std::string(kStateFolder) + "dunlin-authority";
  if (!may_exist(here)) return may_exist(of_service) ? of_service : here;
  DUNLIN_TRY(daemon::check_found_file(here, "--dir"));
  return here;
}

std::string origin_of_url(const std::string& url) {
  return url.substr(0, url.find('/', std::string_view("https://").size()));
}

Result<std::string> checked_url(std::string url) {
  if (url.ends_with('/')) url.pop_back();
  const std::string origin = origin_of_url(url);
  const bool plain =
      std::ranges::all_of(url, [](char c) { return c > ' ' && c <= '~' && c != '?' && c != '#'; });
  if (plain && (HostPort::parse_url(origin, "http://") || HostPort::parse_url(origin, "https://")))
    return url;
  return {Errc::invalid_argument, url + ": use http://HOST:PORT or https://HOST:PORT"};
}

Result<std::vector<Target>> find_targets(const TargetOptions& options, std::optional<Role> only) {
  if (!options.url.empty()) return at_url(options.url);
  if (!options.data_dir.empty()) return std::vector{Target{.data_dir = options.data_dir}};
  if (!options.config.empty()) {
    DUNLIN_ASSIGN(const std::string data_dir, daemon::data_dir_of(options.config));
    return std::vector{Target{.data_dir = data_dir, .config = options.config}};
  }
  const TargetOptions environment{.url = environment_variable("DUNLIN_URL"),
                                  .data_dir = environment_variable("DUNLIN_DIR")};
  if (options.context.empty() && !(environment.url + environment.data_dir).empty())
    return find_targets(environment, only);
  DUNLIN_ASSIGN(const Contexts contexts, Contexts::load());
  const std::string name =
      options.context.empty() && only != Role::agent ? contexts.current : options.context;
  if (name.empty() || name == Contexts::kLocal) return on_this_machine(only);
  DUNLIN_ASSIGN(const Target stored, contexts.find(name));
  return std::vector{stored};
}

Result<Contexts> Contexts::load() {
  Contexts contexts;
  std::error_code hidden;
  if (!std::filesystem::exists(contexts_file(), hidden)) return contexts;
  DUNLIN_ASSIGN(const std::string text, read_small_file(contexts_file()));
  const auto stored = parse_json(text);
  const Error damaged{
      Errc::config,
      contexts_file().string() + " is damaged; delete it, and run `dunlin context add` again"};
  if (!stored.contains("contexts")) return damaged;
  contexts.current = text_of(stored, "current");
  for (const auto& [name, each] : stored["contexts"].items()) {
    if (!checked_url(text_of(each, "url")).ok()) return damaged;
    contexts.all[name] = {text_of(each, "url"), text_of(each, "credentials")};
    if (each.contains("pin")) contexts.all[name].pin = text_of(each, "pin");
    contexts.all[name].session = text_of(each, "session");
  }
  return contexts;
}

Result<void> Contexts::save() const {
  nlohmann::json stored{{"current", current}, {"contexts", nlohmann::json::object()}};
  for (const auto& [name, each] : all) {
    stored["contexts"][name] = {{"url", each.url}, {"credentials", each.credentials}};
    if (!each.pin) continue;
    stored["contexts"][name]["pin"] = *each.pin;
    stored["contexts"][name]["session"] = each.session;
  }
  DUNLIN_TRY(make_private_folder(contexts_file().parent_path()));
  return security::write_private_file(contexts_file(), stored.dump(2) + "\n");
}

Result<Target> Contexts::find(const std::string& name) const {
  if (all.contains(name)) return all.at(name);
  std::vector<std::string> names;
  for (const auto& each : all) names.push_back(each.first);
  return {Errc::invalid_argument,
          "`dunlin context list` has no context " + name + config::did_you_mean(name, names)};
}

}  // namespace dunlin::cli
