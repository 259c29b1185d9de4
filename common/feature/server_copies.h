#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <string>

#include "dunlin/result.h"

namespace dunlin::feature {

// What further servers copy from the first one outside of the logs, because it has secrets
// (docs/internals/servers.md). A gateway keeps this part in its context before any feature starts.
// The owners add their items before the gateway serves HTTPS.
struct ServerCopies {
  // Both functions may run on any thread.
  struct Item {
    std::function<Result<std::string>()> read;                // on the first server
    std::function<Result<void>(const std::string&)> replace;  // on a further one; durable
  };
  std::map<std::string, Item> items = {};
  std::string first_server = {};  // its https:// URL on a further server; else ""
  // True while a restored first server waits for the later credentials and revocations of the
  // others. The backup's credentials must neither work nor change meanwhile.
  std::atomic<bool> recovering = false;

  Result<void> check_recovered() const {
    if (!recovering) return {};
    return Error{Errc::not_connected,
                 "this restored server first takes later changes back from the other servers; try "
                 "again in two minutes",
                 "recovering"};
  }
  // Also returns an error on a further server, where the next copy would undo a change.
  Result<void> check_changeable() const {
    DUNLIN_TRY(check_recovered());
    if (first_server.empty()) return {};
    return Error{Errc::untrusted,
                 "this server copies users, tokens and channels from the first server; change "
                 "them at " +
                     first_server,
                 "further_server"};
  }
};

}  // namespace dunlin::feature
