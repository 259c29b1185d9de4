#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "common/core/replication/origin/own_tracks.h"
#include "common/core/replication/origin/sparse_stream.h"

namespace dunlin::replication {

// The definitions of this node's streams, and the quotas that bound them (log/stream_quota.h). Each
// writer of a stream has its own versions. A writer is a token, or "" for the node itself.
class StreamTable {
 public:
  StreamTable(Context& context, OwnTracks& tracks) : c_(context), tracks_(tracks) {}

  // Takes the stored definitions. A `new_epoch` defines each stream again with its first reading.
  void start(const std::vector<Define>& stored, bool new_epoch);

  // Says how to store the rows of an append.
  struct Mapped {
    std::size_t stream = 0;  // counts the names of streams from 0; the same for all writers
    // Null if the stream is sparse. Lasts until the next map().
    const StreamMapping* mapping = nullptr;
    std::vector<std::uint32_t> sizes = {};  // as in RowCheck
    SparseStream::Mapped sparse = {};
  };
  // Checks an append, and cuts the definitions that it needs into track 0. Fails with
  // `invalid_argument` or `too_large`, and then changes nothing.
  Result<Mapped> map(const Moment& now, const Append& append);

  // Returns whether the log has this stream, or may get it within the inputs' share.
  bool admits(const std::string& stream, bool may_be_new) const;
  // Returns the definitions in the current logs.
  const std::vector<Define>& all() const { return defines_; }
  // Returns the one with this id, or null. Like the next two, it lasts until the next map().
  const Define* find(std::uint64_t id) const;
  // Returns the same, but null if the stream can have no summaries.
  const Define* with_summaries(std::uint64_t id);
  // Returns the node's own latest definition of a stream; null if the current logs have none.
  const Define* own_latest(const std::string& stream) const;
  // Returns whether half of the node's quota is free.
  bool has_ample_room() const;

 private:
  struct Writer {
    // A definition of a former epoch has the id 0 until the current logs repeat it.
    StreamMapping mapping;
    // If set, `mapping` only lists the tags and fields, for the other writers to see.
    std::unique_ptr<SparseStream> sparse;
  };
  struct Stream {
    std::size_t number = 0;                 // as in Mapped
    std::map<std::string, Writer> writers;  // by token
  };

  Stream& add_stream(const std::string& name);
  const Define* latest_of(const std::string& name, const std::string& token) const;
  Result<Mapped> map_anew(const Moment& now, const Append& append);
  Result<Mapped> make_sparse(const Moment& now, const Append& append, const Define& latest);
  Result<Mapped> map_sparse(const Moment& now, const Append& append, SparseStream& stream);
  void resume_sparse(const std::vector<Define>& stored, bool new_epoch);
  void add_definition(const Moment& now, const StreamMapping& mapping);
  Result<void> check_quota(const Append& append, std::size_t cost, bool sparse);
  std::pair<std::size_t, std::size_t> count_shared_columns(const Append& append) const;
  void charge(const Define& define);

  Context& c_;
  OwnTracks& tracks_;
  std::map<std::string, Stream> streams_;
  std::vector<Define> defines_;       // in the order of the log
  std::vector<std::uint32_t> by_id_;  // their indexes, in the order of their ids
  std::size_t defines_cost_ = 0;  // their definition_cost(), and that of the streams with the id 0
  // The same by token. Tokens and points also pay for former epochs, so that a restart gives no
  // new share.
  std::map<std::string, std::size_t> token_costs_;
  std::set<Hash> token_schemas_;  // a schema of several tokens counts once in `defines_cost_`
  std::uint64_t last_id_ = 0;
  std::map<std::uint64_t, bool> has_summaries_;  // caches summary_schema(), by the stream's id
};

}  // namespace dunlin::replication
