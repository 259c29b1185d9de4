#pragma once

#include "gateway/manage/settings_writer.h"

namespace dunlin::gateway {

// Adds the routes that list, check, test, save and remove whole inputs, and /v1/system
// (docs/reference/http.md, "Inputs"). The other arguments must outlive the routes.
Result<void> add_input_endpoints(Context& context, Controller& controller, OwnInputs& own,
                                 const SettingsWriter& writer);

}  // namespace dunlin::gateway
