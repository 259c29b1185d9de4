#pragma once

#include <string>

// Names the files in a node's data directory (docs/reference/log_format.md).
namespace dunlin {

inline constexpr char kLogFile[] = "log.db";
// A snapshot leaves out the files whose names begin with that of log.db.
inline constexpr char kJournalSuffix[] = ".pending";
inline constexpr char kTablesFile[] = "tables.db";
inline constexpr char kTokensFile[] = "tokens.json";
inline constexpr char kUsersFile[] = "users.json";
inline constexpr char kChannelsFile[] = "channels.json";
inline constexpr char kSignedCredentialsFile[] = "credentials.json";  // see SharedCredentials
inline constexpr char kSetupCodeFile[] = "setup.code";
inline constexpr char kRecoveringFile[] = "recovering";  // see feature::ServerCopies
inline constexpr char kPeerFile[] = "peer";              // see node/group/close_mark.h
inline constexpr char kCommandSocket[] = "dunlin.sock";
inline constexpr char kHealthSocket[] = "health.sock";
inline constexpr char kSinkProgressFile[] = "progress.db";  // in the folder of each sink

inline std::string log_file_in(const std::string& data_dir) {
  return data_dir + "/" + kLogFile;
}
inline std::string tables_file_in(const std::string& data_dir) {
  return data_dir + "/" + kTablesFile;
}

}  // namespace dunlin
