#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "common/http/message.h"

namespace dunlin::http {

// Adds the parameters of a URL or a posted form to `to.query`. Returns false for a bad `%`.
bool read_query(std::string_view text, Request& to);

// Reads one HTTP/1.1 request (RFC 9112) from a client's bytes as they arrive. To prevent request
// smuggling, rejects a repeated Content-Length, Content-Length with chunked encoding, and folded
// headers. For one thread.
class RequestReader {
 public:
  static constexpr std::size_t kHeadBytesMax = 16 << 10;
  // The request line of InfluxQL may add so much, because Grafana lists all values of a variable.
  static constexpr std::size_t kQueryLineBytesMax = 256 << 10;

  enum class State {
    head,      // needs more bytes of the head
    body,      // has the head; needs more bytes of the body
    complete,  // the rest of `input` belongs to the next request
    refused,   // send refusal() and close the connection
  };

  // Accepts what careless firmware sends: lines without CR, invalid headers, and a target with
  // blanks or without its first "/" or its "?". The path and the query then stay encoded, and the
  // whole query is the parameter with the empty name. The connection ends after the request, so
  // that it cannot smuggle another one.
  void be_lenient() { lenient_ = true; }

  // Removes parsed bytes from the front of `input`. Stops after the head; call it again to read the
  // body, of at most `body_bytes_max` bytes. The caller may take bytes out of the request's body.
  State read(std::string& input, std::size_t body_bytes_max);

  // Returns the request as parsed so far. The parser does not set the client's address and
  // certificate.
  Request& request() { return request_; }
  const Request& request() const { return request_; }
  const Response& refusal() const { return *refusal_; }
  // Returns the bytes that the parsed head has beyond kHeadBytesMax.
  std::size_t extra_head_bytes() const { return extra_head_bytes_; }

  bool is_head() const { return is_head_; }                  // HEAD: the answer has no body
  bool keeps_alive() const { return keeps_alive_; }          // the client may send another request
  bool takes_chunks() const { return takes_chunks_; }        // the client speaks HTTP/1.1
  bool awaits_continue() const { return awaits_continue_; }  // send "100 Continue" to get the body

 private:
  enum class Part { head, data, data_end, chunk_size, trailer, over };

  State refuse(int status, std::string_view detail);
  State refuse_size(std::size_t body_bytes_max);
  State read_head(std::string_view head);
  bool read_request_line(std::string_view line);
  void read_lenient_target(std::string_view target);
  bool read_header(std::string_view line);
  State read_framing();
  // Reads a line of the chunked format. Returns false if it is invalid.
  bool read_chunk_line(std::string_view line);

  Part part_ = Part::head;
  Request request_;
  std::optional<Response> refusal_;
  std::size_t left_ = 0;  // remaining bytes of the body or the current chunk
  std::size_t extra_head_bytes_ = 0;
  bool lenient_ = false;
  bool chunked_ = false;
  bool unclear_ = false;  // a header that must be unique appeared twice
  bool is_head_ = false;
  bool keeps_alive_ = true;
  bool takes_chunks_ = true;
  bool awaits_continue_ = false;
};

// Creates an error response whose `code` is derived from the status: 404 gives `not_found`.
Response plain_problem(int status, std::string_view detail);

}  // namespace dunlin::http
