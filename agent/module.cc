#include "agent/module.h"

#include <dlfcn.h>

#include <filesystem>
#include <mutex>

#include "agent/module_entry.h"
#include "common/base/version.h"

namespace dunlin::agent {

namespace {

// Loads the module at the first call that succeeds, and never unloads it.
Result<const Module*> load() {
  static std::mutex mutex;
  static const Module* loaded = nullptr;
  const std::lock_guard lock(mutex);
  if (loaded != nullptr) return loaded;
  std::error_code error;
  const auto program = std::filesystem::read_symlink("/proc/self/exe", error);
  if (error) return {Errc::io, "cannot find this program's folder: " + error.message()};
  const std::string path = program.parent_path().parent_path() / "lib/dunlin/dunlin-agent.so";
  void* const library = ::dlopen(path.c_str(), RTLD_NOW | RTLD_LOCAL);
  if (library == nullptr) return {Errc::io, "cannot load a module: " + std::string(::dlerror())};
  // An upgrade may have replaced the module since this program started.
  const auto* const module = static_cast<const Module*>(::dlsym(library, "dunlin_module"));
  if (module == nullptr || std::string_view(module->version) != kVersion ||
      std::string_view(module->revision) != kRevision)
    return {Errc::io, path + " does not match the version of this program; restart the agent"};
  telemetry::keep_configured(module->configure_log);
  module->use_budgets(RequestBudget::shared());
  module->use_clock(utc_now);
  return loaded = module;
}

}  // namespace

Result<api::HttpApi*> load_http_api(feature::Context& context) {
  DUNLIN_ASSIGN(const Module* const module, load());
  return module->start_http_api(context);
}

Result<std::shared_ptr<void>> load_sensor_port(const http::SensorPort& port) {
  DUNLIN_ASSIGN(const Module* const module, load());
  return module->open_sensor_port(port);
}

Result<std::unique_ptr<SharedTables>> load_tables(node::ChangeLog& log,
                                                  const daemon::NodeConfig& config) {
  DUNLIN_ASSIGN(const Module* const module, load());
  return module->start_tables(log, config);
}

}  // namespace dunlin::agent
