#pragma once

#include <nlohmann/json_fwd.hpp>

#include "dunlin/event.h"
#include "dunlin/result.h"
#include "dunlin/sql.h"

// The JSON of POST /v1/sql, for the server and the client (docs/reference/http.md, "SQL").

namespace dunlin::tables {

// The reason with which a node without tables refuses requests for them.
inline constexpr const char* kNoTables = "no_tables";

// Converts a value without loss. A blob becomes {"blob": HEX}, and infinity {"real": "inf"}.
nlohmann::json exact_json(const SqlValue& value);
nlohmann::json exact_json(const SqlValues& values);
// These functions read untrusted JSON, and return an error if it has another form.
Result<SqlValue> value_in(const nlohmann::json& value);
Result<SqlValues> values_in(const nlohmann::json& array);
Result<SqlResult> rows_in(const nlohmann::json& answer);

// Returns an event as people read it (docs/reference/tables.md, "Events"). Blobs become hex text.
std::string event_json(const RowEvent& event);
// Convert a page of events without loss.
nlohmann::json exact_json(const RowEvents& page);
Result<RowEvents> events_in(const nlohmann::json& page);

}  // namespace dunlin::tables
