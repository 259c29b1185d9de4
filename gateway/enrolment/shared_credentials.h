#pragma once

#include <functional>
#include <mutex>
#include <nlohmann/json.hpp>

#include "common/feature/server_copies.h"

namespace dunlin::gateway {

// Keeps the users, tokens and channels of all servers equal (docs/internals/servers.md).
//
// The first server signs a *copy* of them: a JSON object with `version`, `items` and `signature`.
// Further servers keep the last copy, so a restored first server can take it back. Thread-safe.
class SharedCredentials {
 public:
  // `stores` must outlive the object. `on_saved` runs after each new copy, and must not block.
  SharedCredentials(const feature::ServerCopies& stores, const std::string& data_dir,
                    std::function<void()> on_saved);

  static std::int64_t version_of(const nlohmann::json& copy);  // 0 for anything else

  // ---- on the first server ----

  // Returns a copy of the present items. Each change raises the version. Errors: those of the key.
  Result<nlohmann::json> sign();
  // Installs an untrusted copy if it has our signature, and is newer than our last change.
  Result<void> take_back(const nlohmann::json& copy);

  // ---- on a further server ----

  nlohmann::json last() const;  // may be null
  // Replaces the items. After an error, some may be replaced only in memory, so call it again.
  Result<void> install(const nlohmann::json& copy);

 private:
  void keep(nlohmann::json copy);

  const feature::ServerCopies& stores_;
  const std::string file_, key_file_;
  const std::function<void()> on_saved_;
  mutable std::recursive_mutex mutex_;
  nlohmann::json last_;
  bool unsaved_ = false;  // the last install() has failed
};

}  // namespace dunlin::gateway
