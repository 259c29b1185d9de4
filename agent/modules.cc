#include "agent/modules.h"

#include <dlfcn.h>

#include <filesystem>
#include <mutex>
#include <set>

#include "common/base/request_budget.h"
#include "common/base/telemetry/log_modules.h"
#include "common/base/version.h"
#include "common/base/wall_clock.h"

namespace dunlin::agent {

namespace {

// Loads a shared library and looks up a function in it. The library is never unloaded.
Result<void*> load(const std::string& module, const char* name) {
  std::error_code error;
  const auto program = std::filesystem::read_symlink("/proc/self/exe", error);
  if (error) return {Errc::io, "cannot find this program's folder: " + error.message()};
  const std::string path = program.parent_path().parent_path() / "lib/dunlin" / module;
  void* const loaded = ::dlopen(path.c_str(), RTLD_NOW | RTLD_LOCAL);
  if (loaded == nullptr) return {Errc::io, "cannot load a module: " + std::string(::dlerror())};
  void* const function = ::dlsym(loaded, name);
  // An upgrade may have replaced the module since this program started.
  const auto* const build = static_cast<const char* const*>(::dlsym(loaded, "dunlin_build"));
  void* const configure_log = ::dlsym(loaded, "dunlin_configure_log");
  void* const use_budgets = ::dlsym(loaded, "dunlin_use_budgets");
  void* const use_clock = ::dlsym(loaded, "dunlin_use_clock");
  if (function == nullptr || use_budgets == nullptr || use_clock == nullptr ||
      configure_log == nullptr || build == nullptr || std::string_view(build[0]) != kVersion ||
      std::string_view(build[1]) != kRevision)
    return {Errc::io, path + " does not match the version of this program; restart the agent"};
  static std::mutex mutex;
  static std::set<void*> prepared;
  const std::lock_guard lock(mutex);
  if (!prepared.insert(loaded).second) return function;
  telemetry::keep_configured(reinterpret_cast<telemetry::ConfigureModule>(configure_log));
  reinterpret_cast<decltype(&RequestBudget::use)>(use_budgets)(RequestBudget::shared());
  reinterpret_cast<decltype(&replace_utc_clock)>(use_clock)(utc_now);
  return function;
}

}  // namespace

Result<api::HttpApi*> load_http_api(feature::Context& context) {
  using Start = void (*)(feature::Context&, Result<api::HttpApi*>&);
  DUNLIN_ASSIGN(void* const start, load("dunlin-agent-http.so", "dunlin_start_http_api"));
  Result<api::HttpApi*> result{Errc::io, "the HTTP module did not start"};
  reinterpret_cast<Start>(start)(context, result);
  return result;
}

Result<std::shared_ptr<void>> load_sensor_port(const http::SensorPort& port) {
  using Start = void (*)(const http::SensorPort&, Result<std::shared_ptr<void>>&);
  DUNLIN_ASSIGN(void* const start, load("dunlin-agent-http.so", "dunlin_open_sensor_port"));
  Result<std::shared_ptr<void>> result{Errc::io, "the HTTP module did not start"};
  reinterpret_cast<Start>(start)(port, result);
  return result;
}

Result<std::unique_ptr<SharedTables>> load_tables(node::ChangeLog& log,
                                                  const daemon::NodeConfig& config) {
  using Start =
      void (*)(node::ChangeLog&, const daemon::NodeConfig&, Result<std::unique_ptr<SharedTables>>&);
  DUNLIN_ASSIGN(void* const start, load("dunlin-agent-tables.so", "dunlin_start_tables"));
  Result<std::unique_ptr<SharedTables>> result{Errc::io, "the tables did not start"};
  reinterpret_cast<Start>(start)(log, config, result);
  return result;
}

}  // namespace dunlin::agent
