#pragma once

#include <gtest/gtest.h>

#include "tests/support/fleet.h"

namespace dunlin::test {

// Makes a correction through the HTTP API, and returns its id.
inline std::string correct(const Member& node, const std::string& json, const char* path = "") {
  const HttpReply reply =
      http_post(node.http_port(), std::string("/v1/corrections") + path, json).value();
  EXPECT_EQ(reply.status, 200) << json << ": " << reply.body;
  return reply.status == 200 ? nlohmann::json::parse(reply.body).value("id", "") : "";
}

inline void undo(const Member& node, const std::string& id) {
  correct(node, nlohmann::json{{"id", id}}.dump(), "/undo");
}

inline void purge(const Member& node, const std::string& id) {
  correct(node, nlohmann::json{{"id", id}}.dump(), "/purge");
}

// Returns the causes of the problems and notices with one code, one on each line.
inline std::string problems_of(const Member& node, const std::string& code) {
  const nlohmann::json status = node.get_json("/v1/status");
  std::string causes;
  for (const char* list : {"problems", "notices"}) {
    for (const nlohmann::json& problem : status.value(list, nlohmann::json::array())) {
      if (problem["code"] == code) causes += problem["cause"].get<std::string>() + "\n";
    }
  }
  return causes;
}

}  // namespace dunlin::test
