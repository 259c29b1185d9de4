#pragma once

#include "gateway/remote_server.h"
#include "gateway/sinks/prometheus/samples.h"

namespace dunlin::gateway::remote_write {

// Lets gateways share the work on one server. They find each other by their marker samples (see
// Markers), and announce in the series dunlin_sink_sent which entries they have written. If an
// announcement is late or lost, another gateway sends the same samples again, and the server keeps
// them once. Times are seconds since 1970, by the gateway's clock.
class Sharing {
 public:
  Sharing(const RemoteServer& query, const OutputUser& user) : query_(query), user_(user) {}

  // Returns the other gateways that feed the server with our filter.
  Result<std::vector<Output::Writer>> others(std::int64_t now);
  // Returns the entries that the others have announced lately. Call it after others().
  Result<Entries> announced(std::int64_t now);
  // Ignores all earlier announcements, because the server may have lost their samples.
  void distrust(std::int64_t now) { trusted_from_ = now + 1; }

  void written(const Entries& entries);
  // Returns the samples that announce what was written since the last call. They are valid until
  // the next call, whose `now` must be greater.
  std::vector<Sample> announcements(std::int64_t now);

 private:
  std::string of_others(const char* series, std::int64_t seconds) const;

  RemoteServer query_;
  const OutputUser user_;
  bool alone_ = true;
  std::int64_t trusted_from_ = 0;
  Entries written_;
  std::set<std::string> labels_;
};

}  // namespace dunlin::gateway::remote_write
