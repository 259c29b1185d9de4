#pragma once

#include <sys/types.h>

#include <filesystem>
#include <string_view>
#include <vector>

#include "dunlin/result.h"

// Copies the parts of a backup. Root may call these functions for the files of other users.
namespace dunlin::server {

inline constexpr uid_t kNoUser = static_cast<uid_t>(-1);

bool is_present(const std::filesystem::path& path);
// Compares the names only, and follows no link.
bool is_within(const std::filesystem::path& path, const std::filesystem::path& folder);

// What a copy leaves out, besides the folders of file sinks.
struct Omitted {
  std::vector<std::filesystem::path> paths = {};
  uid_t folders_of = kNoUser;  // this user could replace their contents by links meanwhile
};
// Copies files and folders with their modes, and links as links. Root also keeps their owners.
Result<void> copy_tree(const std::filesystem::path& from, const std::filesystem::path& to,
                       const Omitted& omitted = {});

// A further server has only the authority's certificate, and the files of its broker.
bool is_first_server(const std::filesystem::path& authority);
// Copies the authority's folder without its join tokens, and verifies the copy. Only then does the
// copy get the name `to`, which must be free. Open the Fleet of a running authority meanwhile.
Result<void> copy_authority(const std::filesystem::path& from, const std::filesystem::path& to);

// Replaces a file in a data directory durably, and gives it the owner of that directory.
Result<void> write_gateway_file(const std::filesystem::path& gateway, const char* name,
                                std::string_view text);

}  // namespace dunlin::server
