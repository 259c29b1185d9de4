#pragma once

#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "dunlin/stream.h"

namespace dunlin {

// The tags of a series as pairs of key and value, sorted by key. No value is empty. A series is a
// device, a stream and such a set.
using Tags = std::vector<std::pair<std::string, std::string>>;

// Returns the tags of one reading. `fields` is the schema of the rows. A cell that is not text, or
// is empty, counts as no tag.
Tags tags_of(std::span<const Field> fields, const Rows& rows, std::size_t row);

// Returns the value of a tag, or "" if there is no such tag.
std::string_view tag_value(const Tags& tags, std::string_view key);

// Returns a JSON object such as {"floor":"1","room":"hall"}. Equal tags give equal text, so the
// text can be a key.
std::string tags_json(const Tags& tags);
// Reverses tags_json(). Returns `malformed` for text that this function cannot have written.
Result<Tags> tags_from_json(std::string_view json);

// Returns a text for people, such as "floor=1, room=hall", or "" if there are no tags.
std::string tags_text(const Tags& tags);

}  // namespace dunlin
