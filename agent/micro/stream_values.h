#pragma once
// Checks the application's streams and values, and encodes them.

#include "cbor_io.h"

namespace dunlin::micro {

bool streams_are_valid(const dunlin_micro_stream* streams, size_t count);
// Writes the last two items of a Define: the name and the fields.
void write_schema(Writer& out, const dunlin_micro_stream& stream);
// Writes a cell. Makes `out` fail if the value does not fit the field.
void write_cell(Writer& out, const dunlin_micro_field& field, const dunlin_micro_value& value);

}  // namespace dunlin::micro
