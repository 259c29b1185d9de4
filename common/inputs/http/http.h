#pragma once

#include "common/http/sensor_port.h"

namespace dunlin::inputs {

// Opens the port of an input with type = "http". A program sets it before it starts inputs. This
// library does not link the server, so that an agent can load it on demand.
inline decltype(&http::open_sensor_port) open_http_port = nullptr;

}  // namespace dunlin::inputs
