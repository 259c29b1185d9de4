#include "common/http/router.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>
#include <stdexcept>

namespace dunlin::http {
namespace {

Handler says(const std::string& text) {
  return [text](const Request&) { return Response{.content_type = "text/plain", .body = text}; };
}

Response ask(const Router& router, std::string method, std::string path) {
  Request request;
  request.method = std::move(method);
  request.path = std::move(path);
  return router.dispatch(request);
}

Router make_router() {
  Router router;
  router.add("GET", "/", says("root"));
  router.add("GET", "/v1/nodes", says("nodes"));
  router.add("DELETE", "/v1/nodes", says("gone"));
  return router;
}

TEST(Router, FindsHandlersByPathAndMethod) {
  const Router router = make_router();
  EXPECT_EQ(ask(router, "GET", "/").body, "root");
  EXPECT_EQ(ask(router, "GET", "/v1/nodes").body, "nodes");
  EXPECT_EQ(ask(router, "DELETE", "/v1/nodes").body, "gone");
}

TEST(Router, AStarStandsForAllPathsBelow) {
  Router router = make_router();
  router.add("GET", "/v1/kv/*", says("value"));
  router.add("GET", "/v1/kv/own", says("own"));
  EXPECT_EQ(ask(router, "GET", "/v1/kv/").body, "value");
  EXPECT_EQ(ask(router, "GET", "/v1/kv/a/b").body, "value");
  EXPECT_EQ(ask(router, "GET", "/v1/kv/own").body, "own");
  EXPECT_EQ(ask(router, "GET", "/v1/kv").status, 404);
  EXPECT_EQ(ask(router, "PUT", "/v1/kv/a").status, 405);
}

TEST(Router, UnknownPathsAre404) {
  const Router router = make_router();
  for (const char* path : {"/v1", "/v1/nodes/", "/v1/nodes/a", "//", "", "/v1/nodesx"}) {
    const Response response = ask(router, "GET", path);
    EXPECT_EQ(response.status, 404) << path;
    EXPECT_EQ(response.content_type, "application/problem+json");
    EXPECT_EQ(nlohmann::json::parse(response.body).at("code"), "not_found");
  }
}

TEST(Router, WrongMethodsAre405AndSayWhatIsAllowed) {
  const Response response = ask(make_router(), "POST", "/v1/nodes");
  EXPECT_EQ(response.status, 405);
  ASSERT_EQ(response.headers.size(), 1U);
  EXPECT_EQ(response.headers[0].first, "Allow");
  EXPECT_EQ(response.headers[0].second, "DELETE, GET, HEAD");
  EXPECT_EQ(nlohmann::json::parse(response.body).at("code"), "method_not_allowed");
}

TEST(Router, AnExceptionGives500AndHidesItsText) {
  Router router;
  router.add("GET", "/", [](const Request&) -> Response { throw std::runtime_error("secret"); });
  const Response response = ask(router, "GET", "/");
  EXPECT_EQ(response.status, 500);
  EXPECT_EQ(nlohmann::json::parse(response.body).at("code"), "internal");
  EXPECT_EQ(response.body.find("secret"), std::string::npos);
}

TEST(Problem, IsAnRfc9457Document) {
  const Response response = problem(400, "bad_sql", "Bad Request", "near \"FORM\" \xff");
  EXPECT_EQ(response.status, 400);
  EXPECT_EQ(response.content_type, "application/problem+json");
  EXPECT_EQ(response.body,
            R"({"type":"about:blank","title":"Bad Request","status":400,"code":"bad_sql",)"
            R"("detail":"near \"FORM\" )"
            "\xef\xbf\xbd\"}");
}

TEST(Problem, MapsErrorCodesToHttpStatuses) {
  EXPECT_EQ(problem(Error{Errc::not_found, "x"}).status, 404);
  EXPECT_EQ(problem(Error{Errc::malformed, "x"}).status, 400);
  EXPECT_EQ(problem(Error{Errc::storage_full, "x"}).status, 507);
  EXPECT_EQ(problem(Error{Errc::backpressure, "x"}).status, 503);
  const auto body = nlohmann::json::parse(problem(Error{Errc::io, "disk"}).body);
  EXPECT_EQ(body.at("status"), 500);
  EXPECT_EQ(body.at("code"), "io");
  EXPECT_EQ(body.at("detail"), "disk");
}

}  // namespace
}  // namespace dunlin::http
