#include <gtest/gtest.h>

#include "common/core/codec/table_ops.h"
#include "common/storage/logs/log_store.h"
#include "tests/support/segment_maker.h"
#include "tests/support/temp_dir.h"

namespace dunlin::storage {
namespace {

TEST(TableSnapshots, ASnapshotThatARevocationLeavesOutReplacesNothing) {
  const test::TempDir folder;
  const auto verifier = security::make_openssl_verifier();
  LogStore store = LogStore::open({.path = folder.file("log.db"), .fresh_epoch = Epoch{1}},
                                  NodeId{{1}}, *verifier, nullptr)
                       .value();
  test::SegmentMaker owner, thief(Epoch{6}, owner.shared_key());
  const LogId valid = owner.log(kTablesTrack);
  ASSERT_TRUE(store
                  .commit({.segments = {owner.open(), owner.change(), owner.change(), thief.open(),
                                        thief.change(replaces_op(1, {{{valid, 2}}})),
                                        thief.change(snapshot_end_op(1))}})
                  .ok());
  EXPECT_EQ(store.obsolete_segments(Role::gateway)->size(), 1U);
  const Revoke revoke{owner.node(),
                      {{valid.epoch, valid.track, 2, store.state(valid)->head_hash()}}};
  ASSERT_TRUE(store.commit({.revocations = {{Hlc{1}, revoke}}}).ok());
  EXPECT_EQ(store.obsolete_segments(Role::gateway)->size(), 0U);
}

}  // namespace
}  // namespace dunlin::storage
