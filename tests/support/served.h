#pragma once

#include <optional>

#include "common/api/http_api.h"

namespace dunlin::test {

// The context of a node, with an HTTP API on a free port. Set `config`, call prepare(), attach
// features to `context`, and call start().
struct Served {
  void prepare(node::NodeView& node, const std::string& log_path, SharedTables* tables = nullptr) {
    context.emplace(feature::Context::Parts{node, config, log_path, tables});
    api = &dunlin::api::HttpApi::attach(*context);
  }
  void start(const std::string& address = "127.0.0.1:0") {
    port = api->start().ok() && api->listen(address).ok() ? static_cast<std::uint16_t>(api->port())
                                                          : 0;
  }

  daemon::NodeConfig config;
  std::optional<feature::Context> context;
  dunlin::api::HttpApi* api = nullptr;
  std::uint16_t port = 0;
};

}  // namespace dunlin::test
