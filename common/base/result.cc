#include <cstdio>
#include <cstdlib>

#include "dunlin/result.h"

namespace dunlin {

std::string_view to_string(Errc code) {
  switch (code) {
    case Errc::invalid_argument:
      return "invalid_argument";
    case Errc::malformed:
      return "malformed";
    case Errc::truncated:
      return "truncated";
    case Errc::too_large:
      return "too_large";
    case Errc::unsupported:
      return "unsupported";
    case Errc::bad_signature:
      return "bad_signature";
    case Errc::bad_hash:
      return "bad_hash";
    case Errc::untrusted:
      return "untrusted";
    case Errc::revoked:
      return "revoked";
    case Errc::expired:
      return "expired";
    case Errc::not_found:
      return "not_found";
    case Errc::exists:
      return "exists";
    case Errc::corrupt:
      return "corrupt";
    case Errc::io:
      return "io";
    case Errc::storage_full:
      return "storage_full";
    case Errc::backpressure:
      return "backpressure";
    case Errc::not_connected:
      return "not_connected";
    case Errc::timeout:
      return "timeout";
    case Errc::config:
      return "config";
    case Errc::closed:
      return "closed";
    case Errc::compacted:
      return "compacted";
    case Errc::stale:
      return "stale";
  }
  return "unknown";
}

std::string Error::message() const {
  return std::string(to_string(code)) + ": " + context;
}

namespace detail {

void fail_check(const char* file, int line, const char* what) {
  std::fprintf(stderr, "%s:%d: check failed: %s\n", file, line, what);
  std::abort();
}

Status::Status(const Error& error) : error_(new Error(error)) {}

Status::Status(Errc code, std::string_view context)
    : error_(new Error{code, std::string(context)}) {}

Status& Status::operator=(const Status& other) {
  delete std::exchange(error_, other.ok() ? nullptr : other.copy());
  return *this;
}

const Error* Status::copy() const {
  return new Error(*error_);
}

void Status::destroy(const Error* error) noexcept {
  delete error;
}

void Status::misused(const Error* error) noexcept {
  fail_check(__FILE__, __LINE__,
             error == nullptr ? "Result::error() on a value" : error->message().c_str());
}

}  // namespace detail

}  // namespace dunlin
