#include "common/http/request_reader.h"

#include <algorithm>
#include <string_view>

#include "common/base/text/text.h"

namespace dunlin::http {

namespace {

constexpr std::string_view kLineEnd = "\r\n";
constexpr std::size_t kChunkLineBytesMax = 1 << 10;

bool is_token(std::string_view text) {
  return !text.empty() && std::ranges::all_of(text, [](char c) {
    return (c >= '0' && c <= '9') || (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') ||
           std::string_view("!#$%&'*+-.^_`|~").find(c) != std::string_view::npos;
  });
}

bool is_control(char c) {
  return (static_cast<unsigned char>(c) < 0x20 && c != '\t') || c == 0x7f;
}

// Decodes percent-encoding. Returns nothing if a `%` lacks its two digits.
std::optional<std::string> decode(std::string_view text, bool plus_is_space) {
  std::string out;
  for (std::size_t at = 0; at < text.size(); ++at) {
    if (text[at] != '%') {
      out += plus_is_space && text[at] == '+' ? ' ' : text[at];
      continue;
    }
    const auto byte = number_from<std::uint8_t>(text.substr(at + 1, 2), 16);
    if (!byte || at + 2 >= text.size()) return std::nullopt;
    out += static_cast<char>(*byte);
    at += 2;
  }
  return out;
}

}  // namespace

bool read_query(std::string_view text, Request& to) {
  constexpr int kParametersMax = 1000;
  for (int pairs = 0; !text.empty(); ++pairs) {
    if (pairs == kParametersMax) return false;
    const std::string_view pair = text.substr(0, text.find('&'));
    text.remove_prefix(std::min(text.size(), pair.size() + 1));
    const std::size_t equals = std::min(pair.find('='), pair.size());
    auto name = decode(pair.substr(0, equals), true);
    auto value = decode(pair.substr(std::min(pair.size(), equals + 1)), true);
    if (!name || !value) return false;
    if (!pair.empty()) to.query.emplace(*std::move(name), *std::move(value));
  }
  return true;
}

Response plain_problem(int status, std::string_view detail) {
  const std::string_view phrase = reason_phrase(status);
  std::string code = lower(phrase);
  std::ranges::replace(code, ' ', '_');
  return problem(status, code, phrase, detail);
}

RequestReader::State RequestReader::refuse(int status, std::string_view detail) {
  refusal_ = plain_problem(status, detail);
  return State::refused;
}

RequestReader::State RequestReader::refuse_size(std::size_t body_bytes_max) {
  return refuse(413, "the body may have at most " + std::to_string(body_bytes_max) + " bytes");
}

RequestReader::State RequestReader::read(std::string& input, std::size_t body_bytes_max) {
  if (refusal_) return State::refused;
  if (part_ == Part::head) {
    const std::size_t end =
        lenient_ ? std::min(input.find("\n\r\n"), input.find("\n\n")) : input.find("\r\n\r\n");
    const bool is_query =
        !lenient_ && (input.starts_with("GET /query?") || input.starts_with("POST /query?"));
    const std::size_t extra = is_query ? std::min(input.find('\n'), kQueryLineBytesMax) : 0;
    if (std::min(end, input.size()) > kHeadBytesMax + extra)
      return refuse(431, "the request line and headers are too long");
    if (end == std::string::npos) return State::head;
    const std::size_t empty_line = input.find('\n', end) + 1;
    const State state = read_head(std::string_view(input).substr(0, empty_line));
    input.erase(0, input.find('\n', empty_line) + 1);
    extra_head_bytes_ = end - std::min(end, kHeadBytesMax);
    if (extra_head_bytes_ > 0) input.shrink_to_fit();
    return state;
  }
  std::string& body = request_.body;
  std::string_view rest = input;
  const auto taken = [&](State state) {
    input.erase(0, input.size() - rest.size());
    return state;
  };
  while (part_ != Part::over) {
    if (left_ > body_bytes_max || body.size() + left_ > body_bytes_max)
      return refuse_size(body_bytes_max);
    if (part_ == Part::data) {
      const std::size_t now = std::min(left_, rest.size());
      body.append(rest.substr(0, now));
      rest.remove_prefix(now);
      left_ -= now;
      if (left_ > 0) return taken(State::body);
      part_ = chunked_ ? Part::data_end : Part::over;
      continue;
    }
    const std::size_t end = rest.find(kLineEnd);
    if (std::min(end, rest.size()) > kChunkLineBytesMax)
      return refuse(400, "a chunk of the body has no size");
    if (end == std::string_view::npos) return taken(State::body);
    if (!read_chunk_line(rest.substr(0, end)))
      return refuse(400, "the body does not have the chunked format");
    rest.remove_prefix(end + kLineEnd.size());
  }
  return taken(State::complete);
}

bool RequestReader::read_chunk_line(std::string_view line) {
  if (part_ == Part::data_end) {
    part_ = Part::chunk_size;
    return line.empty();
  }
  if (part_ == Part::trailer) {
    if (line.empty()) part_ = Part::over;
    return true;
  }
  const auto size = number_from<std::size_t>(line.substr(0, line.find_first_of("; \t")), 16);
  left_ = size.value_or(0);
  part_ = left_ > 0 ? Part::data : Part::trailer;
  return size.has_value();
}

RequestReader::State RequestReader::read_head(std::string_view head) {
  const std::string_view line_end = lenient_ ? "\n" : kLineEnd;
  for (bool first = true; !head.empty(); first = false) {
    std::string_view line = head.substr(0, head.find(line_end));
    head.remove_prefix(line.size() + line_end.size());
    if (lenient_) line = line.substr(0, line.find_last_not_of(" \r") + 1);
    if (std::ranges::any_of(line, is_control))
      return refuse(400, "the request has a control character");
    if (first ? !read_request_line(line) : !read_header(line) && !lenient_)
      return refuse(400, first ? "the request line is invalid" : "a header line is invalid");
  }
  if (unclear_) return refuse(400, "Host, or the length of the body, is given twice");
  return read_framing();
}

bool RequestReader::read_request_line(std::string_view line) {
  const std::size_t first = line.find(' '), last = line.rfind(' ');
  if (first == std::string_view::npos || last == first) return false;
  const std::string_view method = line.substr(0, first), version = line.substr(last + 1);
  const std::string_view target = line.substr(first + 1, last - first - 1);
  if (!is_token(method) || (version != "HTTP/1.1" && version != "HTTP/1.0")) return false;
  if (lenient_) {
    request_.method = method;
    keeps_alive_ = takes_chunks_ = false;
    read_lenient_target(target);
    return true;
  }
  if (!target.starts_with('/') || target.find(' ') != std::string_view::npos) return false;
  const std::size_t question = std::min(target.find('?'), target.size());
  auto path = decode(target.substr(0, question), false);
  if (!path || !read_query(target.substr(std::min(target.size(), question + 1)), request_))
    return false;
  request_.path = *std::move(path);
  is_head_ = method == "HEAD";
  request_.method = is_head_ ? "GET" : method;
  takes_chunks_ = version == "HTTP/1.1";
  keeps_alive_ = takes_chunks_;
  return true;
}

void RequestReader::read_lenient_target(std::string_view target) {
  if (constexpr std::string_view kScheme = "http://"; target.starts_with(kScheme))
    target.remove_prefix(std::min(target.find_first_of("/?", kScheme.size()), target.size()));
  std::size_t end = std::min(target.find_first_of("?&="), target.size());
  if (target.substr(end).starts_with('=')) end = target.rfind('/', end) + 1;
  request_.path = (target.starts_with('/') ? "" : "/") + std::string(target.substr(0, end));
  request_.query.emplace(
      "", target.substr(std::min(target.find_first_not_of("?&", end), target.size())));
}

bool RequestReader::read_header(std::string_view line) {
  const std::size_t colon = std::min(line.find(':'), line.size());
  if (colon == line.size() || !is_token(line.substr(0, colon))) return false;
  std::string_view value = line.substr(colon + 1);
  value.remove_prefix(std::min(value.find_first_not_of(" \t"), value.size()));
  value = value.substr(0, value.find_last_not_of(" \t") + 1);
  const auto [at, added] = request_.headers.emplace(lower(line.substr(0, colon)), value);
  const std::string& name = at->first;
  // HAProxy adds a line of its own after the one that its client has sent.
  if (!added && name == "x-forwarded-for") at->second.append(",").append(value);
  if (!added && (name == "content-length" || name == "transfer-encoding" || name == "host"))
    unclear_ = true;
  return true;
}

RequestReader::State RequestReader::read_framing() {
  const auto& headers = request_.headers;
  const auto length = headers.find("content-length");
  const auto encoding = headers.find("transfer-encoding");
  if (length != headers.end() && encoding != headers.end())
    return refuse(400, "the request has both Content-Length and Transfer-Encoding");
  if (encoding != headers.end() && lower(encoding->second) != "chunked")
    return refuse(501, "the only supported transfer encoding is chunked");
  if (lower(request_.header("content-type")).starts_with("multipart/"))
    return refuse(415, "multipart bodies are not supported");
  if (length != headers.end()) {
    const std::string& digits = length->second;
    if (digits.empty() || digits.find_first_not_of("0123456789") != std::string::npos)
      return refuse(400, "Content-Length is not a number");
    left_ = number_from<std::size_t>(digits, 10).value_or(std::string::npos);
  }
  chunked_ = encoding != headers.end();
  part_ = chunked_ ? Part::chunk_size : left_ > 0 ? Part::data : Part::over;
  awaits_continue_ = part_ != Part::over && lower(request_.header("expect")) == "100-continue";
  const std::string connection = lower(request_.header("connection"));
  if (connection.find("close") != std::string::npos) keeps_alive_ = false;
  return part_ == Part::over ? State::complete : State::body;
}

}  // namespace dunlin::http
