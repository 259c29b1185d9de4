#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/formats/reading.h"
#include "dunlin/result.h"

namespace dunlin::formats {

// Reads a SenML pack in JSON (RFC 8428), as one reading per base name and time:
//
//   [{"bn":"urn:dev:ow:10e2:","bt":1.7e9,"n":"temp","u":"Cel","v":21.5},{"n":"open","vb":true}]
//
// The base name, without trailing separators, names the stream, and the name is the field. A record
// with only one of the two becomes the field "value" of a stream with that name; a record with
// neither goes to `stream`. Sums become fields that end in "_sum". Times below 2^28 are relative to
// `now_us`.
//
// Records of one name with different units are different quantities. The main one keeps the field's
// name, and the others get their unit appended: "value_lat". docs/reference/configuration.md has
// the rules.
//
// Appends to `out`. Returns `malformed` when `json` is not a SenML pack, `unsupported` for a later
// version or a record with an unknown mandatory field; it then appends nothing.
Result<void> read_senml(std::string_view json, const std::string& stream, std::int64_t now_us,
                        std::vector<Reading>& out);

}  // namespace dunlin::formats
