#include "common/http/message.h"

#include <gtest/gtest.h>

namespace dunlin::http {
namespace {

TEST(Problem, CarriesReasonAndPayloadToTheClient) {
  const Response sent =
      problem({Errc::stale, "too late", "old_revision", R"({"present":{"a":1},"code":"io"})"});
  const Error error = error_in(sent.status, sent.body).value();
  EXPECT_EQ(error.message(), "stale: too late") << "a payload cannot replace standard members";
  EXPECT_EQ(error.reason, "old_revision");
  EXPECT_EQ(error.payload, R"({"present":{"a":1}})");
}

TEST(Problem, ACodeOfHttpAloneBecomesTheReason) {
  const Error error = error_in(503, problem(503, kBusy, "Busy", "wait").body).value();
  EXPECT_EQ(error.code, Errc::backpressure);
  EXPECT_EQ(error.reason, kBusy);
  EXPECT_EQ(error.payload, "");
}

TEST(Problem, ForeignBodiesAreSafe) {
  for (const char* body : {"", "<html>", "[]", R"({"code":7})"}) EXPECT_FALSE(error_in(500, body));
  const std::string deep = std::string(200'000, '[') + std::string(200'000, ']');
  EXPECT_FALSE(error_in(500, R"({"code":"io","a":)" + deep + "}"));
}

}  // namespace
}  // namespace dunlin::http
