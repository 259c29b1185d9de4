#pragma once

#include <new>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

namespace dunlin {

// The kind of an error. Do not rename the values: their names appear in logs, metrics and HTTP
// responses.
enum class Errc {
  invalid_argument,  // the caller passed arguments that make no sense
  malformed,         // external input does not follow its format
  truncated,         // external input ends too early
  too_large,         // the data exceeds a limit of the format or of the configuration
  unsupported,       // this build does not know the version, codec or feature
  bad_signature,     // the key did not make this signature
  bad_hash,          // the hash chain is broken
  untrusted,         // the fleet's authority did not admit this node
  revoked,           // the fleet's authority has revoked this node or these entries
  expired,           // outside the validity period of a certificate or token
  not_found,
  exists,
  corrupt,       // data that we stored does not read back as it was written
  io,            // the operating system reported an error
  storage_full,  // the disk is full, or a size limit is reached and nothing may be deleted
  backpressure,  // a bounded queue is full; try again later
  not_connected,
  timeout,
  config,     // an error in a configuration file
  closed,     // the object has been shut down
  compacted,  // the history that the caller asked for was deleted
  stale,      // a row has another revision than the write expects
};

std::string_view to_string(Errc code);

// An error has a kind and a `context`, which says what failed and where. The context is for people,
// and its wording may change. A program decides by `code` and `reason`.
struct Error {
  Errc code;
  std::string context;
  // Tells errors of one kind apart, as a stable name in snake case; usually empty. The header of
  // the function that fails names its reasons. HTTP responses carry the reason, too.
  std::string reason = {};
  // A JSON object with the data that a caller needs to recover; usually empty.
  std::string payload = {};

  // Returns the error as text, in the form "kind: context".
  std::string message() const;
};

namespace detail {
[[noreturn]] void fail_check(const char* file, int line, const char* what);

// The part of every Result that owns the Error. Its rarely used error paths are defined out of
// line, to reduce binary size and build time.
class Status {
 public:
  Status() = default;
  [[gnu::cold]] explicit Status(const Error& error);
  [[gnu::cold]] Status(Errc code, std::string_view context);
  Status(const Status& other) : error_(other.ok() ? nullptr : other.copy()) {}
  Status& operator=(const Status& other);
  ~Status() {
    if (!ok()) destroy(error_);
  }

  bool ok() const { return error_ == nullptr; }
  explicit operator bool() const { return ok(); }
  const Error& error() const {
    if (ok()) misused(error_);
    return *error_;
  }

 protected:
  void check() const {
    if (!ok()) misused(error_);
  }

 private:
  [[gnu::cold]] const Error* copy() const;
  [[gnu::cold]] static void destroy(const Error* error) noexcept;
  [[noreturn]] static void misused(const Error* error) noexcept;

  const Error* error_ = nullptr;
};
}  // namespace detail

// A value or an Error. Our code never throws; every fallible function returns a Result. Reading the
// value of an error, or the error of a value, is a bug and aborts.
template <typename T>
class [[nodiscard]] Result : public detail::Status {
 public:
  using value_type = T;
  Result(T value) : value_(std::move(value)) {}  // NOLINT: implicit
  Result(const Error& error) : Status(error) {}  // NOLINT: implicit
  Result(Errc code, std::string_view context) : Status(code, context) {}
  Result(const Result& other)
    requires std::is_copy_constructible_v<T>
      : Status(other) {
    if (ok()) new (&value_) T(other.value_);
  }
  Result(Result&& other) noexcept : Status(other) {
    if (ok()) new (&value_) T(std::move(other.value_));
  }
  Result& operator=(Result other) noexcept {
    this->~Result();
    return *new (this) Result(std::move(other));
  }
  ~Result() {
    if (ok()) value_.~T();
  }

  T& value() & {
    check();
    return value_;
  }
  const T& value() const& {
    check();
    return value_;
  }
  T&& value() && {
    check();
    return std::move(value_);
  }
  T& operator*() & { return value(); }
  const T& operator*() const& { return value(); }
  T&& operator*() && { return std::move(*this).value(); }
  T* operator->() { return &value(); }
  const T* operator->() const { return &value(); }
  T value_or(T other) const { return ok() ? value_ : std::move(other); }

 private:
  union {
    T value_;  // constructed only if the result is not an error
  };
};

template <>
class [[nodiscard]] Result<void> : public detail::Status {
 public:
  using value_type = void;
  Result() = default;
  Result(const Error& error) : Status(error) {}  // NOLINT: implicit
  Result(Errc code, std::string_view context) : Status(code, context) {}
};

}  // namespace dunlin

#define DUNLIN_CONCAT_(a, b) a##b
#define DUNLIN_CONCAT(a, b) DUNLIN_CONCAT_(a, b)

// Evaluates `expr`, which yields a Result. If that is an error, the enclosing function returns it.
#define DUNLIN_TRY(expr)                                                          \
  do {                                                                            \
    if (auto dunlin_try_ = (expr); !dunlin_try_.ok()) return dunlin_try_.error(); \
  } while (false)

// Like DUNLIN_TRY, but on success assigns the Result's value to the variable `decl`.
#define DUNLIN_ASSIGN(decl, expr) \
  DUNLIN_ASSIGN_(DUNLIN_CONCAT(dunlin_result_, __LINE__), decl, expr)
#define DUNLIN_ASSIGN_(tmp, decl, expr) \
  auto tmp = (expr);                    \
  if (!tmp.ok()) return tmp.error();    \
  decl = std::move(tmp).value()
