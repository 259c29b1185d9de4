#include "agent/http/former_users.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/api/auth/tokens.h"
#include "common/base/os/files.h"
#include "common/base/problems/problem_table.h"
#include "common/base/text/json.h"

namespace dunlin::agent {

namespace {

Result<std::vector<api::Account>> read_users(const std::string& file) try {
  DUNLIN_ASSIGN(const std::string text, read_small_file(file));
  std::vector<api::Account> all;
  for (const nlohmann::json& each :
       parse_json(text).at("users").get<std::vector<nlohmann::json>>()) {
    all.push_back({.name = each.at("name").get<std::string>(),
                   .role = each.at("role").get<std::string>(),
                   .generation = each.at("generation").get<std::string>()});
  }
  return all;
} catch (const nlohmann::json::exception&) {
  return {Errc::corrupt, file + " is damaged"};
}

}  // namespace

FormerUsers::FormerUsers(const std::string& file) {
  Result<std::vector<api::Account>> read = read_users(file);
  used_ = read.ok() || read.error().code != Errc::not_found;
  if (used_) all_ = std::move(read);
}

std::optional<api::Account> FormerUsers::find(const std::string& name) const {
  if (!all_.ok()) return std::nullopt;
  const auto found = std::ranges::find(*all_, name, &api::Account::name);
  return found == all_->end() ? std::nullopt : std::optional(*found);
}

std::string FormerUsers::session_in(const http::Request& request) const {
  for (const std::string& secret : api::secrets_of(request)) {
    if (secret.starts_with(api::kSessionPrefix)) return secret;
  }
  return "";
}

void FormerUsers::add_problem(feature::Status& status) const {
  if (all_.ok()) return;
  status.problems.push_back(make_problem(
      "file_damaged", "Tokens that people made are invalid: " + all_.error().context + ".",
      {.advice = "Restore the file from a backup, or write {\"users\": []} into it. Then restart "
                 "Dunlin. Without the file, programs on this machine would need no token."}));
}

}  // namespace dunlin::agent
