#pragma once

#include <filesystem>

#include "common/base/data_files.h"
#include "common/base/problem.h"
#include "common/series/retention.h"

// The lines that tell a user what a snapshot lacks, and what its restore will do.
namespace dunlin::series {

// Returns a warning for each folder of a file sink within a data directory.
inline std::string omitted_files_note(const std::filesystem::path& data_dir) {
  std::string note;
  std::error_code error, absent;
  for (std::filesystem::recursive_directory_iterator
           each(data_dir, std::filesystem::directory_options::skip_permission_denied, error),
       end;
       each != end; each.increment(error)) {
    if (!std::filesystem::exists(each->path() / ".dunlin", absent)) continue;
    each.disable_recursion_pending();
    note += "Warning: the backup lacks the files of a sink in " +
            foreign_text(each->path().string(), 1000) +
            ".\nKeep your own copy of that folder, and put it back before a restored gateway "
            "starts.\nOtherwise the sink writes only the readings that the gateway still has.\n";
  }
  return note;
}

// Returns the note for storage::save_snapshot(). A restore cannot read the rules of retention,
// because a snapshot has no tables.db.
inline std::string snapshot_note(const std::filesystem::path& data_dir) {
  const Result<RetentionWatch::Rules> read = RetentionWatch(log_file_in(data_dir)).get();
  std::string note = "The backup's retention is unknown; run `dunlin retention list` at once.\n";
  if (read.ok()) {
    note = (*read)->rules.empty()
               ? "The backup has no rule of retention.\n"
               : "The gateway will delete readings by these rules of retention:\n";
    for (const RetentionRule& rule : (*read)->rules) {
      note += "  " + foreign_text(rule.streams, 128) +
              (rule.database.empty() ? "" : " in " + foreign_text(rule.database, 128)) + ": " +
              rule.keep.describe() + "\n";
    }
  }
  return note + omitted_files_note(data_dir);
}

}  // namespace dunlin::series
