#pragma once

#include <cstdint>
#include <string>

#include "dunlin/result.h"

namespace dunlin::test {

struct HttpReply {
  int status = 0;
  std::string body;
  std::string content_type;
};

// Sends one request to 127.0.0.1:port. Returns `io` when there is no answer.
Result<HttpReply> http_get(std::uint16_t port, const std::string& path);
Result<HttpReply> http_post(std::uint16_t port, const std::string& path, const std::string& body);
// Reads a streamed response until it contains `until`. `last_event_id` may be empty.
Result<HttpReply> http_follow(std::uint16_t port, const std::string& path,
                              const std::string& last_event_id, const std::string& until);

}  // namespace dunlin::test
