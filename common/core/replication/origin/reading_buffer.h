#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/core/replication/origin/own_writer.h"

namespace dunlin::replication {

// Collects appended readings for each track, and cuts them into an entry at the limits of its
// TrackPolicy. It also tells callers which appends are durable. It starts no write.
class ReadingBuffer {
 public:
  ReadingBuffer(Context& context, OwnTracks& tracks, StreamTable& streams, Epochs& epochs,
                const OwnWriter& writer, const OriginOptions& options)
      : c_(context),
        tracks_(tracks),
        streams_(streams),
        epochs_(epochs),
        writer_(writer),
        options_(options) {}

  // Call it once the tracks have started.
  void start() { pending_.resize(tracks_.data().size()); }

  // Returns the usual track of a stream.
  OwnTrack& home_of(const std::string& stream);
  // Buffers readings in `home`, unless a paid link withholds them. `boot` is that of provisional
  // times. Has the errors of StreamTable::map(), which change nothing.
  Result<void> add(const Moment& now, const Append& append, OwnTrack& home,
                   std::optional<std::uint64_t> boot);
  // Cuts the buffered readings of a track, if it has any.
  void cut(const Moment& now, OwnTrack& track);
  void on_deadline(const Moment& now);
  std::optional<Instant> next_deadline() const;

  // Returns an upper bound of the encoded size of all readings that are not durable yet.
  std::size_t unwritten_bytes() const;
  // Marks a refused append as finished, so that a flush does not wait for it.
  void give_up(Ticket ticket);
  // Outputs Durable if more appends are finished than before.
  void report_durable();

 private:
  // The readings of a track that are in no entry yet.
  struct Pending {
    std::vector<Samples> samples;
    std::vector<std::size_t> streams;  // the number of each one's stream (StreamTable::Mapped)
    // The index of each stream's last Samples, by that number. It counts only if `streams` agrees.
    std::vector<std::uint32_t> newest;
    std::size_t readings = 0;
    std::size_t bytes = 0;  // upper bound of their encoded size
    Appended appended;
    SourcePositions reached;
    std::int64_t import = 0;      // as in their Append
    std::string imported_stream;  // their stream, if `import` is not 0
  };
  // The rows [begin, end) of `rows`, which are those of an Append from `origin` on.
  struct RowRun {
    const StreamMapping& mapping;
    const Rows& rows;
    const std::vector<std::uint32_t>& sizes;
    std::size_t stream;  // as in StreamTable::Mapped
    std::size_t begin, end, origin;
  };
  void add_run(const Moment& now, const Append& append, const RowRun& run, OwnTrack& home,
               std::optional<std::uint64_t> boot);
  bool withholds(const Append& append, const OwnTrack& home, const Define& define);
  static Samples& samples_for(Pending& pending, const RowRun& run,
                              std::optional<std::uint64_t> boot);
  Samples import_mark(const Pending& pending, Track track) const;

  Context& c_;
  OwnTracks& tracks_;
  StreamTable& streams_;
  Epochs& epochs_;
  const OwnWriter& writer_;
  const OriginOptions& options_;
  std::vector<Pending> pending_;  // by OwnTrack::index()
  Ticket last_ticket_ = 0, durable_ticket_ = 0;
};

}  // namespace dunlin::replication
