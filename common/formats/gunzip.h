#pragma once

#include <functional>
#include <memory>
#include <string_view>

#include "dunlin/result.h"

struct z_stream_s;

namespace dunlin::formats {

// Decompresses gzip (RFC 1952) that arrives in pieces, also several members in a row. Takes about
// 100 KiB, however much the data expands. For one thread.
class Gunzip {
 public:
  Gunzip();
  ~Gunzip();

  // Passes the output to `take` in parts of up to 64 KiB, until that returns false. Returns
  // `malformed` for damaged data, and `truncated` if the `last` piece ends within a member.
  Result<void> feed(std::string_view piece, bool last,
                    const std::function<bool(std::string_view)>& take);

 private:
  std::unique_ptr<z_stream_s> stream_;
  bool ready_ = false, within_ = false;
};

}  // namespace dunlin::formats
