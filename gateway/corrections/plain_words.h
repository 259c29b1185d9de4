#pragma once

#include <map>
#include <string>

#include "common/series/corrections/correction.h"
#include "common/series/metadata.h"

namespace dunlin::corrections {

// Describes a correction without SQL, such as "deleted temperature of Freezer, where it is at least
// 850". Times are in UTC. A device appears with its name in `devices`, which is by id.
std::string in_plain_words(const series::Correction& correction,
                           const series::Metadata& metadata = {},
                           const std::map<std::string, std::string>& devices = {});

// Describes all corrections, by id. The steps of an attached history share their first one's entry.
std::map<std::string, std::string> all_in_plain_words(
    const series::Corrections& all, const series::Metadata& metadata,
    const std::map<std::string, std::string>& devices);

}  // namespace dunlin::corrections
