#include "common/api/write/created_databases.h"

#include <set>

namespace dunlin::api {

Result<void> CreatedDatabases::add(const std::string& client, const std::string& name) {
  constexpr std::size_t kNamesMax = 100, kBytesMax = 255;
  if (name.empty() || name.size() > kBytesMax)
    return {Errc::invalid_argument, "the name of a database has 1 to 255 bytes"};
  const std::lock_guard lock(mutex_);
  std::vector<std::string>& own = names_[client];
  std::erase(own, name);
  if (own.size() == kNamesMax) own.erase(own.begin());
  own.push_back(name);
  return {};
}

void CreatedDatabases::remove(const std::string& name) {
  const std::lock_guard lock(mutex_);
  for (auto& each : names_) std::erase(each.second, name);
}

std::vector<std::string> CreatedDatabases::names(const std::string& client) const {
  const std::lock_guard lock(mutex_);
  std::vector<std::string> all;
  for (const std::string& owner : std::set<std::string>{std::string(), client}) {
    if (const auto found = names_.find(owner); found != names_.end())
      all.insert(all.end(), found->second.begin(), found->second.end());
  }
  return all;
}

}  // namespace dunlin::api
