#pragma once

#include <string>
#include <string_view>

#include "dunlin/result.h"

// Forms such as "tempf=41.0&humidity=80" (application/x-www-form-urlencoded). They often hold a
// password, so no error quotes them.
namespace dunlin::formats {

// Converts a form to a JSON object of texts. Leaves out the members whose names suggest a secret.
// The value "now" of the member `time_key` becomes null. Escapes such as %FC are bytes of
// `encoding`. Errors: `malformed`.
Result<std::string> json_of_form(std::string_view form, const std::string& time_key,
                                 const std::string& encoding);

// Puts *** in place of the values that json_of_form() leaves out. Takes any text.
std::string without_form_secrets(std::string_view text);

// Returns `malformed` for a form of several members, so that other formats do not store it as text.
Result<void> check_not_form(std::string_view text);

}  // namespace dunlin::formats
