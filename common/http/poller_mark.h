#pragma once

namespace dunlin::http {

// Each request of the input `http_poller` has this header, and each of our servers refuses it. An
// administrator chooses the URL from afar, and must not gain the rights of a local client. A list
// of addresses would miss names, proxies, forwarded ports and other processes.
inline constexpr char kPollerHeader[] = "dunlin-poller";
inline constexpr char kPollerRefusal[] = "an input may not poll Dunlin's own ports";

}  // namespace dunlin::http
