#pragma once

#include <gtest/gtest.h>

#include <memory>

#include "common/node/node.h"
#include "common/security/keys.h"
#include "common/tables/service/local_server.h"
#include "tests/support/temp_dir.h"

namespace dunlin::test {

// A node with tables and no transport.
class TableNode {
 protected:
  void start() {
    auto opened = storage::LogStore::open({.path = folder_.file("log.db"), .fresh_epoch = Epoch{7}},
                                          key_->node(), *verifier_, nullptr);
    ASSERT_TRUE(opened.ok()) << opened.error().message();
    node::NodeOptions options;
    options.replica.role = role_;
    options.replica.seed = ++starts_;  // a new seed gives each start different log ids
    options.replica.uplink.pushes = role_ == Role::agent;
    auto node = node::Node::start(options, *std::move(opened), {}, *key_, *verifier_);
    ASSERT_TRUE(node.ok()) << node.error().message();
    node_ = *std::move(node);
    tables_ = tables::TableService::start(*node_, folder_.path());
    const auto missing =
        std::make_shared<node::MissingReadingsWatch>(*node_, folder_.file("log.db"), role_);
    ASSERT_TRUE(tables::serve_locally(*tables_, folder_.path(), missing).ok());
  }
  void stop() {
    tables_.reset();
    node_.reset();
  }

  TempDir folder_;
  Role role_ = Role::gateway;
  std::uint64_t starts_ = 0;
  std::unique_ptr<security::NodeKey> key_ = security::NodeKey::generate().value();
  std::unique_ptr<Verifier> verifier_ = security::make_mbedtls_verifier();
  std::unique_ptr<node::Node> node_;
  std::unique_ptr<tables::TableService> tables_;
};

}  // namespace dunlin::test
