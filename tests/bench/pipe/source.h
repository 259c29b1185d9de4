#pragma once

#include <chrono>
#include <cstdint>
#include <cstdio>
#include <string>

namespace dunlin::bench {

// The "pipe" is the baseline that a careful team would build without Dunlin: a SQLite outbox with a
// cursor, JSON over MQTT, and a SQLite table at the other end. This is the sending process, and
// sink.h is the receiving one.
//
// The pipe delivers each reading exactly once. The sink accepts readings only in id order
// (go-back-N) and confirms the last id that it has committed. After a lost connection, or after 5 s
// without progress, the source resends everything after that id.
//
// Fewer than 1000 messages are unconfirmed at a time, because mosquitto drops messages beyond that
// queue length. The outbox is the only queue, so memory does not grow with the backlog.
struct PipeSourceOptions {
  enum class Mode {
    online,   // append as fast as possible and send meanwhile
    backlog,  // append everything, then connect; the broker may start later than the source
    trickle,  // connect, then append, commit and send one reading every 100 ms
  };

  // Path of the database, which is created if missing. New readings continue after its last id.
  std::string database;
  std::uint16_t broker_port = 1883;  // the broker runs on 127.0.0.1
  std::string topic = "pipe";        // messages are on <topic>/data, confirmations on <topic>/ack
  Mode mode = Mode::online;
  std::int64_t readings = 0;          // number of readings to append in this run
  std::size_t rows_per_commit = 100;  // ignored in the mode `trickle`, which commits each row
  std::size_t readings_per_message = 100;
  // The maximum number of messages that may await the broker's acknowledgement.
  std::size_t window = 100;
  // The maximum number of messages that may await the receiver's confirmation.
  std::size_t unconfirmed_max = 400;
  std::uint64_t seed = 1;  // seed of the simulated readings
  std::chrono::milliseconds trickle_period{100};
  std::chrono::seconds time_limit{600};
  std::FILE* out = stdout;
};

// Runs until the sink has confirmed every reading. Returns 0, or 1 after an error or a timeout, and
// prints the reason on stderr. Prints JSON lines (report.h):
//
//   "started"       before the first append
//   "connected"     at the CONNACK, once per connection
//   "appended_all"  with the number of "readings"
//   "confirmed"     the last reading is confirmed; also with "readings"
//   "finished"      resources used, "database_bytes" after a checkpoint, "messages" sent,
//                   and "resent" readings
int pipe_source_main(const PipeSourceOptions& options);

}  // namespace dunlin::bench
