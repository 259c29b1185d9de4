#pragma once

#include <map>
#include <mutex>
#include <string>

#include "common/base/token_bucket.h"
#include "gateway/feature.h"

namespace dunlin::gateway {

// Rate-limits certificate requests: anonymous clients by IP address, fleet members by client
// certificate. The two groups have separate limits, so anonymous clients cannot starve members.
// Thread-safe.
class EnrolmentLimit {
 public:
  bool take(const http::Request& request, Instant now);  // false: refuse the request for now

 private:
  static constexpr std::int64_t kPerSecond = 4, kBurst = 20;
  static constexpr std::int64_t kPerSecondOfOne = 1, kBurstOfOne = 5;
  static constexpr std::size_t kAskersMax = 1024;

  struct Share {
    TokenBucket of_all{kPerSecond, kBurst};
    std::map<std::string, TokenBucket> of_each;
    bool take(const std::string& asker, Instant now);
  };

  std::mutex mutex_;
  Share strangers_, members_;
};

// Lets devices with a token request their first certificate, and members renew theirs. The gateway
// serves the authority's certificate (GET /v1/authority). It forwards all other requests (POST
// /v1/enrol) to the program that has the authority's key (`dunlin fleet serve`). Anybody may ask,
// so the gateway forwards 1 request a second for each address and 4 in total, with bodies of up to
// 16 KiB. Members that present their certificate have a separate budget of the same size.
Result<void> start_enrolment(Context& context);

}  // namespace dunlin::gateway
