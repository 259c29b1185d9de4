#pragma once

#include <string_view>

namespace dunlin {

// Returns whether a filter matches a topic (MQTT 5.0, section 4.7). `+` matches one level; a final
// `#` matches the level before it and everything below. A filter that starts with a wildcard does
// not match topics that start with `$`. Both arguments must be valid.
bool topic_matches(std::string_view filter, std::string_view topic);

// Valid names are not empty, have at most 65,535 bytes and no NUL. A topic has no wildcards; in a
// filter each wildcard is a whole level.
bool is_valid_topic(std::string_view topic);
bool is_valid_filter(std::string_view filter);

}  // namespace dunlin
