#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/http/message.h"

namespace dunlin::http {

// Returns whether the Host header of a request names this server: by an IP address, as localhost,
// or by one of `names`. This protects against DNS rebinding, where a web page points its own name
// at this machine to read answers through the user's browser. The browser sends that name as Host.
// Accepts a missing Host, because browsers always send one.
bool is_own_host(std::string_view host, const std::vector<std::string>& names);

// Returns whether the request's address is a proxy's, so that the client's own is unknown. Not all
// proxies reveal themselves.
bool is_forwarded(const Request& request);
// Returns whether a web page, even one of this server, may have made the request.
bool is_from_browser(const Request& request);
// Returns the address of a client, or "this machine".
std::string address_text(const Request& request);

}  // namespace dunlin::http
