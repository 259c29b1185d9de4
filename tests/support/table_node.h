#pragma once

#include <fcntl.h>
#include <gtest/gtest.h>

#include <memory>

#include "common/api/http_api.h"
#include "common/base/data_files.h"
#include "common/node/local_socket.h"
#include "common/node/node.h"
#include "common/security/keys.h"
#include "common/tables/service/table_service.h"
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
  }
  // Lets SharedTables::connect() reach the tables. The API takes their events for itself.
  void serve() {
    config_.database.data_dir = folder_.path();
    socket_.emplace(node::LocalSocket::listen(folder_.path(), kCommandSocket, SOCK_STREAM).value());
    context_.emplace(
        feature::Context::Parts{*node_, config_, folder_.file("log.db"), tables_.get()});
    api::HttpApi& api = api::HttpApi::attach(*context_);
    ASSERT_TRUE(api.start().ok());
    api.answer_commands(FileDescriptor(::fcntl(socket_->fd(), F_DUPFD_CLOEXEC, 0)));
  }
  void stop() {
    context_.reset();
    socket_.reset();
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
  daemon::NodeConfig config_;
  std::optional<node::LocalSocket> socket_;
  std::optional<feature::Context> context_;
};

}  // namespace dunlin::test
