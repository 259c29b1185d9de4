#pragma once

#include <nlohmann/json.hpp>

#include "common/base/problems/problem.h"
#include "dunlin/sql.h"
#include "gateway/rules/channel.h"

namespace dunlin::gateway {

// The channels of one gateway: those of its configuration, and those that administrators have
// added. It keeps the settings of the latter in channels.json (docs/internals/rules.md, "Channels
// of the console"). Not thread-safe.
class ChannelStore {
 public:
  // Reads the file. problems() names all that is unusable in it.
  ChannelStore(Channels configured, const std::string& data_dir, bool may_manage);

  const Channels& channels() const { return channels_; }  // those that work
  std::vector<Problem> problems() const;
  // Returns the rows of GET /v1/channels. `others` are the names that other gateways announce.
  SqlResult list(const std::set<std::string>& others) const;
  // Returns the settings of an added channel without its secrets, or `not_found`.
  Result<nlohmann::json> settings(const std::string& name) const;

  // Adds or replaces a channel. Secrets that `given` lacks stay, but never for a new destination.
  // Errors: `invalid_argument`, `exists` for a configured name, and `io`. They change nothing.
  Result<void> put(const std::string& name, const nlohmann::json& given);
  Result<void> remove(const std::string& name);
  // Returns the added channels with their secrets, for replace() on another server.
  Result<std::string> copy() const;
  Result<void> replace(const std::string& copy);
  // Returns the channel that put() would make, or the present one if `given` is {}.
  Result<ConfiguredChannel> draft(const std::string& name, const nlohmann::json& given) const;

 private:
  Result<nlohmann::json> with_secrets(const std::string& name, nlohmann::json given) const;
  Result<ConfiguredChannel> make(const std::string& name, const nlohmann::json& keys) const;
  void load(const std::string& text);
  Result<void> save(nlohmann::json stored);

  const Channels configured_;
  const std::string file_;
  const bool may_manage_;
  Channels channels_;
  nlohmann::json stored_ = nlohmann::json::object();  // the settings by name
  std::map<std::string, std::string> unused_;         // why a stored channel does not work
  bool damaged_ = false;
};

}  // namespace dunlin::gateway
