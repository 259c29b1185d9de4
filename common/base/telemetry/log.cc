#include "common/base/telemetry/log.h"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <chrono>
#include <climits>
#include <cmath>
#include <mutex>
#include <utility>

#include "common/base/text/utf8.h"
#include "common/base/time/wall_clock.h"
#include "dunlin/bytes.h"

namespace dunlin::telemetry {

namespace {

constexpr std::array<std::string_view, 4> kLevels{"debug", "info", "warn", "error"};
constexpr std::array<std::string_view, 2> kFormats{"logfmt", "json"};

constexpr std::chrono::milliseconds kTimeout(100);  // how long to wait for a slow reader

std::atomic<Format> current_format{Format::logfmt};
std::atomic<int> output{STDERR_FILENO};

// The lock keeps long lines from interleaving. A pipe guarantees that only up to 4 KiB.
std::mutex writing;
// Guarded by `writing`. It is a plain array, because threads may still log while the program exits.
// Each line begins with a further byte: 'w' for a warning or an error, else 'i'.
std::array<char, 8192> recent;
std::size_t recent_size = 0;
std::function<void(Level, std::string_view)>* line_callback = nullptr;  // guarded by `writing`

void keep_line(Level level, std::string_view line) {
  std::string kept(recent.data(), recent_size);
  kept += level >= Level::warn ? 'w' : 'i';
  kept += fitted_utf8(line.substr(0, line.size() - 1), 1024) + '\n';
  const auto size_at = [&](std::size_t at) { return kept.find('\n', at) + 1 - at; };
  while (kept.size() > recent.size()) {
    std::size_t warning_bytes = 0, at = 0;
    for (; at < kept.size(); at += size_at(at)) warning_bytes += kept[at] == 'w' ? size_at(at) : 0;
    const char kind = warning_bytes > kept.size() / 2 ? 'w' : 'i';
    for (at = 0; kept[at] != kind;) at += size_at(at);
    kept.erase(at, size_at(at));
  }
  recent_size = kept.copy(recent.data(), recent.size());
}

// Returns the length of the well-formed UTF-8 character at the start of `text`, or 0.
std::size_t utf8_length(std::string_view text) {
  for (std::size_t length = 1; length <= 4; ++length) {
    if (is_utf8(text.substr(0, length))) return length;
  }
  return 0;
}

// Appends text with the escapes of JSON, which logfmt readers also understand.
void append_quoted(std::string& out, std::string_view text) {
  const bool cut = text.size() > kTextMax;
  if (cut) {
    std::size_t end = kTextMax;
    while (end > kTextMax - 3 && (static_cast<unsigned char>(text[end]) & 0xc0U) == 0x80) --end;
    text = text.substr(0, end);
  }
  out += '"';
  while (!text.empty()) {
    const std::size_t length = utf8_length(text);
    const char c = text.front();
    if (length == 0) {
      out += "\xef\xbf\xbd";
    } else if (c == '"' || c == '\\') {
      out += '\\';
      out += c;
    } else if (c == '\n') {
      out += "\\n";
    } else if (c == '\t') {
      out += "\\t";
    } else if (c == '\r') {
      out += "\\r";
    } else if (const auto last = static_cast<unsigned char>(text[length - 1]);
               last < 0x20 || last == 0x7f || (c == '\xc2' && last < 0xa0)) {
      // This includes the C1 control characters U+0080 to U+009F, which terminals also obey.
      out += "\\u00" + to_hex({&last, 1});
    } else {
      out += text.substr(0, length);
    }
    text.remove_prefix(length == 0 ? 1 : length);
  }
  if (cut) out += "...";
  out += '"';
}

bool is_bare(std::string_view text) {
  const auto plain = [](char c) {
    return c > ' ' && c < 0x7f && c != '"' && c != '=' && c != '\\';
  };
  return !text.empty() && text.size() <= kTextMax && std::ranges::all_of(text, plain);
}

// Replaces special characters, so that an untrusted key cannot break the log line.
void append_key(std::string& out, std::string_view key) {
  for (const char c : key) {
    const bool plain = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
                       c == '_' || c == '.' || c == '-';
    out += plain ? c : '_';
  }
}

template <typename T>
void append_number(std::string& out, T number) {
  std::array<char, 32> text;  // a double needs at most 24 characters
  const auto end = std::to_chars(text.data(), text.data() + text.size(), number).ptr;
  out.append(text.data(), end);
}

struct AppendValue {
  std::string& out;
  Format format;

  void operator()(std::string_view text) const {
    if (format == Format::logfmt && is_bare(text)) {
      out += text;
    } else {
      append_quoted(out, text);
    }
  }
  void operator()(bool value) const { out += value ? "true" : "false"; }
  void operator()(std::int64_t value) const { append_number(out, value); }
  void operator()(std::uint64_t value) const { append_number(out, value); }
  void operator()(double value) const {
    if (std::isfinite(value)) return append_number(out, value);
    const char* const name = std::isnan(value) ? "nan" : value > 0 ? "inf" : "-inf";
    (*this)(std::string_view(name));  // JSON has no NaN or infinity
  }
};

void append_field(std::string& out, Format format, std::string_view key, const Value& value) {
  if (format == Format::json) {
    out += out.empty() ? "{\"" : ",\"";
    append_key(out, key);
    out += "\":";
  } else {
    if (!out.empty()) out += ' ';
    append_key(out, key);
    out += '=';
  }
  std::visit(AppendValue{out, format}, value.any());
}

// Writes a text to the log. Returns false if the write does not complete in time.
bool write_now(std::string_view text, std::chrono::milliseconds timeout) {
  while (!text.empty() && output >= 0) {
    pollfd out{output, POLLOUT, 0};
    if (::poll(&out, 1, static_cast<int>(timeout.count())) == 0) return false;
    // A writable pipe accepts PIPE_BUF bytes without blocking.
    const ssize_t written =
        ::write(output, text.data(), std::min<std::size_t>(text.size(), PIPE_BUF));
    if (written < 0 && errno == EINTR) continue;
    if (written <= 0) return errno != EAGAIN;  // the reader is gone
    text.remove_prefix(static_cast<std::size_t>(written));
  }
  return true;
}

}  // namespace

std::atomic<Level> detail::level{Level::info};

std::optional<Level> level_from(std::string_view name) {
  for (std::size_t i = 0; i < kLevels.size(); ++i) {
    if (kLevels[i] == name) return static_cast<Level>(i);
  }
  return std::nullopt;
}

std::optional<Format> format_from(std::string_view name) {
  for (std::size_t i = 0; i < kFormats.size(); ++i) {
    if (kFormats[i] == name) return static_cast<Format>(i);
  }
  return std::nullopt;
}

void set_level(Level level) {
  detail::level = level;
}
void set_format(Format format) {
  current_format = format;
}
void set_output(int fd) {
  output = fd;
}

void set_callback(std::function<void(Level, std::string_view)> callback) {
  const std::lock_guard lock(writing);
  delete std::exchange(line_callback, callback ? new auto(std::move(callback)) : nullptr);
}

std::string recent_lines() {
  const std::lock_guard lock(writing);
  std::string lines;
  for (std::size_t at = 1; at < recent_size; ++at) {
    if (recent[at - 1] != '\n') lines += recent[at];
  }
  return lines;
}

std::string saved_lines() {
  const std::lock_guard lock(writing);
  return std::string(saved_lines_in_crash());
}

std::string_view saved_lines_in_crash() {
  return {recent.data(), recent_size};
}

void restore_lines(std::string_view saved) {
  const std::lock_guard lock(writing);
  const std::string all =
      std::string(saved.substr(0, saved.rfind('\n') + 1)) + std::string(saved_lines_in_crash());
  recent_size = 0;
  for (std::string_view rest = all; !rest.empty(); rest.remove_prefix(rest.find('\n') + 1)) {
    if (rest[0] == 'w' || rest[0] == 'i')
      keep_line(rest[0] == 'w' ? Level::warn : Level::info, rest.substr(1, rest.find('\n')));
  }
}

std::string format_line(Format format, std::int64_t time_us, Level level, std::string_view event,
                        Fields fields) {
  std::string line;
  line.reserve(256);
  append_field(line, format, "time", utc_text(time_us));
  append_field(line, format, "level", kLevels[static_cast<std::size_t>(level)]);
  append_field(line, format, "event", event);
  for (const Field& field : fields) append_field(line, format, field.key, field.value);
  if (format == Format::json) line += '}';
  return line;
}

void detail::write(Level line_level, std::string_view event, Fields fields) {
  const int caller_errno = errno;
  std::string line = format_line(current_format, utc_now(), line_level, event, fields);
  line += '\n';
  static std::uint64_t lost = 0;  // lines dropped since the last successful write
  const std::lock_guard lock(writing);
  if (line_level >= Level::info) keep_line(line_level, line);
  if (line_callback != nullptr) {
    line.pop_back();
    (*line_callback)(line_level, std::string_view(line).substr(line.find(" event=") + 1));
    errno = caller_errno;
    return;
  }
  if (lost > 0) {
    const std::string gap =
        format_line(current_format, utc_now(), Level::warn, "log_lines_lost", {{"lines", lost}});
    line.insert(0, "\n" + gap + "\n");  // start on a new line: the last write may have been cut off
  }
  lost = write_now(line, lost == 0 ? kTimeout : std::chrono::milliseconds(0)) ? 0 : lost + 1;
  errno = caller_errno;
}

}  // namespace dunlin::telemetry
