#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/support/etcd_cluster.h"
#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin::test {

// An answer of POST /v1/sql. The status is 0 if none came.
struct SqlAnswer {
  int status = 0;
  nlohmann::json body;

  std::string detail() const { return body.is_object() ? body.value("detail", "") : ""; }
};

inline SqlAnswer post_sql(const Member& member, const nlohmann::json& request) {
  const Result<HttpReply> reply = http_post(member.http_port(), "/v1/sql", request.dump());
  if (!reply.ok()) return {};
  return {reply->status, nlohmann::json::parse(reply->body, nullptr, false)};
}

// Two gateways that use one etcd cluster, and an agent with tables.
class AgreedFleet : public testing::Test {
 protected:
  // Starts all programs. Skips the test if etcd is not installed.
  void start(std::size_t etcd_nodes) {
    Result<std::unique_ptr<EtcdCluster>> cluster = EtcdCluster::start(etcd_nodes);
    if (!cluster.ok() && cluster.error().code == Errc::not_found)
      GTEST_SKIP() << cluster.error().message();
    ASSERT_TRUE(cluster.ok()) << cluster.error().message();
    etcd_ = *std::move(cluster);
    Result<Fleet::Secured> secured = Fleet::secure();
    ASSERT_TRUE(secured.ok()) << secured.error().message();
    fleet_ = std::make_unique<Fleet>(*std::move(secured));
    north_ = &fleet_->add_gateway({.name = "north", .more = etcd_->section(0)});
    south_ = &fleet_->add_gateway({.name = "south", .more = etcd_->section(1)});
    van_ = &fleet_->add_agent("van", {.more = "[tables]\n"});
    DUNLIN_ASSERT_OK(fleet_->start());
    ASSERT_TRUE(becomes_available(*north_) && becomes_available(*south_)) << north_->log();
  }

  // Defines agreed tables, and waits until both gateways know them.
  void define(const std::string& sql) {
    ASSERT_EQ(changed(*north_, sql), "0");
    ASSERT_EQ(changed(*south_, "CONSENSUS REFRESH"), "0");
  }

  static bool becomes_available(const Member& gateway) {
    return eventually([&] { return gateway.metric("dunlin_consensus_available") == 1; },
                      std::chrono::seconds(60));
  }
  static SqlAnswer write(const Member& member, const std::string& sql) {
    return post_sql(member, {{"sql", sql}});
  }
  // Returns the number of changed rows as a text, or else the error.
  static std::string changed(const Member& member, const std::string& sql) {
    const SqlAnswer answer = write(member, sql);
    return answer.status == 200 ? answer.body["changed"].dump() : answer.body.dump();
  }
  // Returns the rows of a query as JSON, or else the error.
  static std::string rows(const Member& member, const std::string& sql, bool current = false) {
    const SqlAnswer answer = post_sql(member, {{"sql", sql}, {"current", current}});
    return answer.status == 200 ? answer.body["rows"].dump() : answer.body.dump();
  }
  static testing::AssertionResult gets(const Member& member, const std::string& sql,
                                       const std::string& wanted) {
    if (after_replication([&] { return rows(member, sql) == wanted; }))
      return testing::AssertionSuccess();
    return testing::AssertionFailure() << member.name() << " has " << rows(member, sql) << "\n"
                                       << member.log();
  }

  std::unique_ptr<EtcdCluster> etcd_;
  std::unique_ptr<Fleet> fleet_;
  Member *north_ = nullptr, *south_ = nullptr, *van_ = nullptr;
};

}  // namespace dunlin::test

#define DUNLIN_AGREED_FLEET(etcd_nodes, schema) \
  start(etcd_nodes);                            \
  if (IsSkipped() || HasFatalFailure()) return; \
  ASSERT_NO_FATAL_FAILURE(define(schema))
