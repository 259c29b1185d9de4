#pragma once

#include <limits>

#include "common/storage/repair/page_file.h"

// Finds damage in a log.db, and repairs it in place (docs/reference/log_format.md, "Damage").
namespace dunlin::storage {

// Repairs the damaged pages from `first` to `last`, and returns their number. It corrects a wrong
// bit in any page. It makes the pages of chunks readable again, so that only the chunks fail their
// checksums and can be deleted. If any page needs a salvage, it writes nothing and returns
// `corrupt`.
//
// Nobody may write the database meanwhile, and a writer must then empty its cache. The file
// "<path>.damaged-pages" keeps the pages as evidence.
Result<std::size_t> repair_pages(const std::string& path, PageNumber first = 1,
                                 PageNumber last = std::numeric_limits<PageNumber>::max());

// Corrects a wrong bit in the first page, which could pass for another version or turn the
// checksums off. Also renews the checksums of a copy that another program has made with SQLite's
// backup or VACUUM. Leaves all other files as they are.
Result<void> repair_header(const std::string& path);

// Returns `corrupt` if a record of history is damaged that only a salvage can restore.
Result<void> verify_history_metadata(Connection& db);

// Returns the files that repairs and salvages have left beside a database.
std::vector<std::string> evidence_of_damage(const std::string& path);

}  // namespace dunlin::storage
