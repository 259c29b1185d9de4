#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace dunlin::http {

// Returns whether the Host header of a request names this server: by an IP address, as localhost,
// or by one of `names`. This protects against DNS rebinding, where a web page points its own name
// at this machine to read answers through the user's browser. The browser sends that name as Host.
// Accepts a missing Host, because browsers always send one.
bool is_own_host(std::string_view host, const std::vector<std::string>& names);

}  // namespace dunlin::http
